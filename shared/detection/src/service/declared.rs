//! Completes containers with the limits that their workload declares. cAdvisor reports only usage.

use super::ServiceState;

impl ServiceState {
    /// A container keeps the first limit that it gets, because a new template does not change the
    /// pods that exist. A limit that telemetry reports replaces it.
    pub fn declare_limits(
        &mut self,
        name: &str,
        memory_bytes: Option<f64>,
        cpu_cores: Option<f64>,
    ) {
        let pods = self.pods.values_mut();
        for container in pods.filter_map(|pod| pod.containers.get_mut(name)) {
            let memory = memory_bytes.filter(|_| container.memory_limit_bytes().is_none());
            let cpu = cpu_cores.filter(|_| container.cpu_limit.value().is_none());
            for (limit, declared, usage) in [
                (&mut container.memory_limit, memory, container.memory),
                (&mut container.cpu_limit, cpu, container.cpu),
            ] {
                if let Some((value, (at, _))) = declared.zip(usage.last()) {
                    limit.set(at.plus_ms(-1), value);
                }
            }
        }
    }
}
