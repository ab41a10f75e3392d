//! Recognises queue metrics from the Collector's receivers for Kafka and RabbitMQ, Kafka's own
//! consumers, and Prometheus exporters.

use super::{Measure as M, MetricMapping, first_attribute};
use picket_core::signal::MetricPoint;

pub(super) fn map_to_measure(point: &MetricPoint) -> Option<MetricMapping<'_>> {
    let queue = match point.name.as_str() {
        "kafka.consumer_group.lag_sum" => first_attribute(point, &["group"]),
        "kafka.consumer.records_lag_max" => first_attribute(point, &["topic", "client-id"]),
        "kafka_consumergroup_lag_sum" => first_attribute(point, &["consumergroup"]),
        "rabbitmq_queue_messages_ready" => first_attribute(point, &["queue"]),
        "rabbitmq.message.current"
            if first_attribute(point, &["state"]) != Some("unacknowledged") =>
        {
            first_attribute(point, &["rabbitmq.queue.name"])
        }
        // Ignore the values of single partitions and message states, because another metric reports
        // the queue length.
        "kafka.consumer_group.lag" | "rabbitmq.message.current" => {
            return Some(MetricMapping::Redundant);
        }
        _ => return None,
    };
    Some(MetricMapping::Measure(M::QueueLength, queue))
}
