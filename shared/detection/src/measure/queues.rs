//! Measures of queues, from the Collector's receivers for Kafka and RabbitMQ, Kafka's own
//! consumers, and Prometheus exporters.

use super::{Measure as M, MetricMapping, attribute};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let queue = match point.name.as_str() {
        "kafka.consumer_group.lag_sum" => attribute(point, &["group"]),
        "kafka.consumer.records_lag_max" => attribute(point, &["topic", "client-id"]),
        "kafka_consumergroup_lag_sum" => attribute(point, &["consumergroup"]),
        "rabbitmq_queue_messages_ready" => attribute(point, &["queue"]),
        "rabbitmq.message.current" if attribute(point, &["state"]) != Some("unacknowledged") => {
            attribute(point, &["rabbitmq.queue.name"])
        }
        // The sum over the partitions is used instead.
        "kafka.consumer_group.lag" | "rabbitmq.message.current" => {
            return Some(MetricMapping::Redundant);
        }
        _ => return None,
    };
    Some(MetricMapping::Measure(M::QueueLength, queue))
}
