//! The engines under test, and how each of them restarts and crashes.

use std::sync::Arc;

use holdfast_state::engine::StateEngine;
use holdfast_state::engine::memory::MemoryEngine;
use rand::Rng;
use rand::rngs::StdRng;

/// An engine that can be restarted and crashed.
pub(crate) trait TestEngine {
    /// The engine, until the next restart.
    fn engine(&self) -> Arc<dyn StateEngine>;
    /// Closes and reopens the engine. There must be no other handle to it.
    fn restart(&mut self);
    /// Falls back to what was durable.
    fn crash(&mut self);
    /// Makes the engine compact some of its data, as it may do at any time.
    fn compact_some(&self, random: &mut StdRng);
    /// Returns whether a rewrite leaves unflushed data unflushed.
    fn is_memory(&self) -> bool {
        false
    }
}

pub(crate) struct Memory(pub(crate) Arc<MemoryEngine>);

impl TestEngine for Memory {
    fn engine(&self) -> Arc<dyn StateEngine> {
        self.0.clone()
    }

    fn restart(&mut self) {
        self.0.flush().unwrap();
    }

    fn crash(&mut self) {
        self.0.crash();
    }

    fn compact_some(&self, random: &mut StdRng) {
        let share = random.random_range(0.2..1.0);
        self.0.compact(&mut |_| random.random_bool(share));
    }

    fn is_memory(&self) -> bool {
        true
    }
}

pub(crate) use rocks::Rocks;

mod rocks {
    use std::collections::BTreeSet;
    use std::path::{Path, PathBuf};
    use std::sync::Arc;
    use std::{fs, io};

    use holdfast_state::engine::StateEngine;
    use holdfast_state::engine::rocks::{RocksEngine, RocksOptions};
    use rand::rngs::StdRng;
    use tempfile::TempDir;

    use super::TestEngine;

    pub(crate) struct Rocks {
        dir: TempDir,
        opened: u32,
        engine: Option<Arc<RocksEngine>>,
    }

    impl Rocks {
        pub(crate) fn new() -> Self {
            let mut rocks = Self {
                dir: TempDir::new().unwrap(),
                opened: 0,
                engine: None,
            };
            rocks.open();
            rocks
        }

        pub(crate) fn database(&self) -> PathBuf {
            self.dir.path().join(self.opened.to_string())
        }

        fn open(&mut self) {
            let engine = RocksEngine::open(&self.database(), &RocksOptions::default()).unwrap();
            self.engine = Some(Arc::new(engine));
        }
    }

    impl TestEngine for Rocks {
        fn engine(&self) -> Arc<dyn StateEngine> {
            self.engine.clone().unwrap()
        }

        fn restart(&mut self) {
            assert_eq!(Arc::strong_count(self.engine.as_ref().unwrap()), 1);
            self.engine = None;
            self.open();
        }

        /// The files of an open database are what a killed process leaves.
        fn crash(&mut self) {
            let before = self.database();
            self.opened += 1;
            // If files were created or removed during the copy, copy again: the crash is then a little later.
            while !copy(&before, &self.database()) {
                fs::remove_dir_all(self.database()).unwrap();
            }
            self.engine = None;
            fs::remove_dir_all(before).unwrap();
            self.open();
        }

        fn compact_some(&self, _: &mut StdRng) {
            self.engine().compact_all().unwrap();
        }
    }

    /// Returns false if a file was created or removed during the copy, which may then be inconsistent. The manifest is
    /// copied first: the files that it lists are complete by then, and otherwise all get copied.
    fn copy(from: &Path, to: &Path) -> bool {
        fs::create_dir(to).unwrap();
        let names = names(from);
        let (first, rest): (Vec<_>, Vec<_>) = names
            .iter()
            .partition(|name| name.starts_with("CURRENT") || name.starts_with("MANIFEST"));
        let copied = first.into_iter().chain(rest).all(|name| {
            match fs::copy(from.join(name), to.join(name)) {
                Err(error) if error.kind() == io::ErrorKind::NotFound => false,
                copied => {
                    copied.unwrap();
                    true
                }
            }
        });
        copied && names == self::names(from)
    }

    fn names(dir: &Path) -> BTreeSet<String> {
        fs::read_dir(dir)
            .unwrap()
            .map(|file| file.unwrap().file_name().into_string().unwrap())
            .collect()
    }
}
