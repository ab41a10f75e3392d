//! Carries what an agent's program has read from outside the mesh, such as prices, to its checks.

use std::any::Any;

/// At most one value of each type. The agent defines the types, so the runtime knows none of them.
#[derive(Debug, Default)]
pub struct Supplied(Vec<Box<dyn Any + Send + Sync>>);

impl Supplied {
    #[must_use]
    pub fn none() -> &'static Self {
        static NONE: Supplied = Supplied(Vec::new());
        &NONE
    }

    #[must_use]
    pub fn get<T: Any>(&self) -> Option<&T> {
        self.0.iter().find_map(|value| value.downcast_ref::<T>())
    }

    pub fn insert<T: Any + Send + Sync>(&mut self, value: T) {
        self.0.retain(|known| !known.is::<T>());
        self.0.push(Box::new(value));
    }
}
