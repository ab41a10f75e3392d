//! Values that wait to be written to the bus.

use picket_core::ports::{Bus, PortResult};

/// Each call may cross a slow link to the hub, so many share one round trip.
pub(super) const CONCURRENT_PUTS: usize = 64;

/// Keeps the newest value of each topic until the bus has it.
#[derive(Debug, Default)]
pub(super) struct Outbox(Vec<(String, Vec<u8>)>);

impl Outbox {
    pub fn add(&mut self, topic: String, value: Vec<u8>) {
        self.0.retain(|(waiting, _)| *waiting != topic);
        self.0.push((topic, value));
    }

    pub const fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub async fn flush<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        while !self.0.is_empty() {
            self.send_some(bus).await?;
        }
        Ok(())
    }

    /// Takes one round trip.
    pub async fn send_some<B: Bus>(&mut self, bus: &B) -> PortResult<()> {
        let count = self.0.len().min(CONCURRENT_PUTS);
        let mut puts = Vec::new();
        for (topic, value) in &self.0[..count] {
            puts.push(bus.put(topic, value.clone()));
        }
        futures::future::try_join_all(puts).await?;
        self.0.drain(..count);
        Ok(())
    }
}
