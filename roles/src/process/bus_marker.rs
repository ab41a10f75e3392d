//! Tells a role that the bus has lost its values, so that it can publish them again.

use picket_core::ports::{Bus, PortResult};
use std::time::{Duration, Instant};

/// Real time between two looks at the marker.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

/// A topic that is written only while it is missing. A new revision of it therefore means that
/// another replica has noticed the loss first.
pub struct BusMarker {
    topic: String,
    revision: Option<u64>,
    looked_at: Option<Instant>,
}

impl BusMarker {
    pub const fn new(topic: String) -> Self {
        Self {
            topic,
            revision: None,
            looked_at: None,
        }
    }

    /// Returns true once for each loss, and on a bus that has never had the marker.
    pub async fn shows_loss(&mut self, bus: &impl Bus) -> PortResult<bool> {
        if self
            .looked_at
            .is_some_and(|at| at.elapsed() < LOOK_INTERVAL)
        {
            return Ok(false);
        }
        self.looked_at = Some(Instant::now());
        self.look(bus).await
    }

    async fn look(&mut self, bus: &impl Bus) -> PortResult<bool> {
        let Some(marker) = bus.get(&self.topic, 0).await? else {
            bus.put(&self.topic, b"1".to_vec()).await?;
            self.revision = None;
            return Ok(true);
        };
        let known = self.revision.replace(marker.revision);
        Ok(known.is_some_and(|known| known != marker.revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use picket_adapters::in_memory::InMemoryBus;

    #[tokio::test]
    async fn each_replica_learns_of_a_loss_once() {
        let (old, new) = (InMemoryBus::default(), InMemoryBus::default());
        // The revisions of the two buses differ, as those of two streams do.
        new.put("marker.east-2", Vec::new()).await.unwrap();
        let mut replicas = [(); 2].map(|()| BusMarker::new("marker.east".into()));
        let mut losses = Vec::new();
        for bus in [&old, &old, &new, &new] {
            for replica in &mut replicas {
                losses.push(u8::from(replica.look(bus).await.unwrap()));
            }
        }
        assert_eq!(losses, [1, 0, 0, 0, 1, 1, 0, 0]);
    }
}
