//! Simulates the expansion of volumes.

use super::SimCluster;
use crate::objects;
use picket_core::quantity;

impl SimCluster {
    pub(super) fn resize_volume(&mut self, at: usize) {
        if self.services[at].volume.is_none() {
            return;
        }
        let key = objects::volume_claim_key(&self.services[at].spec);
        let Some(wanted) = self.store.get(&key).and_then(|claim| {
            quantity::parse_json_field(&claim["spec"]["resources"]["requests"]["storage"])
        }) else {
            return;
        };
        let (now, wait, late) = (
            self.now,
            self.resize_delay_ms(at, wanted),
            self.remedy_delay_ms(at),
        );
        let Some(volume) = self.services[at].volume.as_mut() else {
            return;
        };
        match volume.resizing {
            Some((done, size)) if done <= now => {
                volume.resizing = None;
                volume.capacity_bytes = size;
                self.store.update(&key, |claim| {
                    let text = claim["spec"]["resources"]["requests"]["storage"].clone();
                    claim["status"]["capacity"]["storage"] = text;
                });
            }
            // Volumes can only grow.
            None if wanted > volume.capacity_bytes + 1.0 => {
                volume.resizing = Some((now.plus_ms(wait + late), wanted))
            }
            _ => {}
        }
    }

    fn resize_delay_ms(&mut self, at: usize, wanted: f64) -> i64 {
        let due = self.services[at]
            .volume
            .as_ref()
            .is_some_and(|v| v.resizing.is_none() && wanted > v.capacity_bytes + 1.0);
        if due {
            self.random_delay_ms(self.parameters.volume_resize_s)
        } else {
            0
        }
    }
}
