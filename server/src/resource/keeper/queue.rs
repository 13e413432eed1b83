//! The order of background tasks: namespaces take turns, so that one tenant's garbage does not delay the others'.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::graph::{Graph, Task};

/// Tasks by the namespace of their object. Those of cluster-scoped objects count as one more namespace.
#[derive(Debug, Default)]
pub(super) struct Queue {
    namespaces: BTreeMap<String, BTreeSet<Task>>,
    /// The namespace of the last task.
    last: String,
}

impl Queue {
    /// Takes over the `new` tasks, and returns the next one.
    pub(super) fn next(&mut self, new: &mut BTreeSet<Task>, graph: &Graph) -> Option<Task> {
        for task in std::mem::take(new) {
            let head = task.key().and_then(|key| graph.head(key));
            let namespace = head.map_or("", |head| &head.metadata.namespace);
            let tasks = self.namespaces.entry(namespace.to_owned()).or_default();
            tasks.insert(task);
        }
        let after_last = (Bound::Excluded(&*self.last), Bound::Unbounded);
        let mut later = self.namespaces.range::<str, _>(after_last);
        let (namespace, _) = later.next().or(self.namespaces.first_key_value())?;
        self.last = namespace.clone();
        let tasks = self.namespaces.get_mut(&self.last)?;
        let task = tasks.pop_first();
        if tasks.is_empty() {
            self.namespaces.remove(&self.last);
        }
        task
    }
}

#[cfg(test)]
mod tests {
    use super::super::graph::Head;
    use super::*;

    #[test]
    fn namespaces_take_turns() {
        let (mut graph, mut new) = (Graph::default(), BTreeSet::new());
        for key in ["a1", "a2", "a3", "b1", "b2", "c1"] {
            let mut head = Head::default();
            head.metadata.namespace = key[..1].to_owned();
            graph.put(key, head, &mut new);
            new.insert(Task::Owned(key.to_owned()));
        }
        let mut queue = Queue::default();
        let order = std::iter::from_fn(|| queue.next(&mut new, &graph));
        let order: Vec<String> = order.map(|task| task.key().unwrap().to_owned()).collect();
        assert_eq!(order, ["a1", "b1", "c1", "a2", "b2", "a3"]);
    }
}
