//! The work queue. It serves namespaces round-robin, so that one tenant's garbage does not delay other tenants.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use super::graph::{Graph, Task};

/// Tasks by the namespace of their object. Cluster-scoped objects count as one more namespace.
#[derive(Debug, Default)]
pub(super) struct WorkQueue {
    /// Each namespace has the tasks of its current round, and those that have arrived since it began.
    namespaces: BTreeMap<String, [BTreeSet<Task>; 2]>,
    /// The namespace of the last task.
    last: String,
}

impl WorkQueue {
    /// Enqueues the `new` tasks, and returns the next one.
    pub(super) fn next(&mut self, new: &mut BTreeSet<Task>, graph: &Graph) -> Option<Task> {
        for task in std::mem::take(new) {
            let object = task.key().and_then(|key| graph.get(key));
            let namespace = object.map_or("", |object| &object.metadata.namespace);
            let [current, next] = self.namespaces.entry(namespace.to_owned()).or_default();
            if !current.contains(&task) {
                next.insert(task);
            }
        }
        let after_last = (Bound::Excluded(&*self.last), Bound::Unbounded);
        let mut later = self.namespaces.range::<str, _>(after_last);
        let (namespace, _) = later.next().or(self.namespaces.first_key_value())?;
        self.last = namespace.clone();
        let [current, next] = self.namespaces.get_mut(&self.last)?;
        if current.is_empty() {
            std::mem::swap(current, next);
        }
        let task = current.pop_first();
        if current.is_empty() && next.is_empty() {
            self.namespaces.remove(&self.last);
        }
        task
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::controllers::graph::PartialObject;

    #[test]
    fn namespaces_take_turns() {
        let (mut graph, mut new) = (Graph::default(), BTreeSet::new());
        for key in ["a1", "a2", "a3", "b1", "b2", "c1"] {
            let mut object = PartialObject::default();
            object.metadata.namespace = key[..1].to_owned();
            graph.put(key, object, &mut new);
            new.insert(Task::Dependent(key.to_owned()));
        }
        let mut queue = WorkQueue::default();
        let order = std::iter::from_fn(|| queue.next(&mut new, &graph));
        let order: Vec<String> = order.map(|task| task.key().unwrap().to_owned()).collect();
        assert_eq!(order, ["a1", "b1", "c1", "a2", "b2", "a3"]);
    }

    #[test]
    fn a_task_that_keeps_returning_starves_no_other() {
        let (mut queue, graph) = (WorkQueue::default(), Graph::default());
        let tasks = ["a", "b"].map(|key| Task::Owner(key.to_owned()));
        assert_eq!(
            [(); 2].map(|()| queue.next(&mut tasks.clone().into(), &graph).unwrap()),
            tasks
        );
    }
}
