//! Attributes of services and pods, named as collectors name them.

use crate::cluster::pod::Pod;
use crate::cluster::service::ServiceState;
use crate::objects::image_tag;
use opentelemetry_proto::tonic::common::v1::{
    AnyValue, InstrumentationScope, KeyValue, any_value::Value,
};
use opentelemetry_proto::tonic::resource::v1::Resource;

pub(super) fn string_attribute(key: &str, value: impl Into<String>) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            value: Some(Value::StringValue(value.into())),
        }),
        ..KeyValue::default()
    }
}

pub(super) fn int_attribute(key: &str, value: i64) -> KeyValue {
    KeyValue {
        key: key.to_owned(),
        value: Some(AnyValue {
            value: Some(Value::IntValue(value)),
        }),
        ..KeyValue::default()
    }
}

pub(super) fn instrumentation_scope() -> Option<InstrumentationScope> {
    Some(InstrumentationScope {
        name: "shop-simulator".to_owned(),
        version: "1".to_owned(),
        ..InstrumentationScope::default()
    })
}

pub(super) fn service_attributes(service: &ServiceState) -> Vec<KeyValue> {
    vec![
        string_attribute("service.name", service.spec.name),
        string_attribute("k8s.namespace.name", service.spec.namespace),
        string_attribute("k8s.deployment.name", service.spec.name),
    ]
}

pub(super) fn pod_attributes(service: &ServiceState, pod: &Pod) -> Vec<KeyValue> {
    let mut attributes = service_attributes(service);
    attributes.extend([
        string_attribute("k8s.pod.name", pod.name.clone()),
        string_attribute("k8s.node.name", pod.node),
        string_attribute("k8s.container.name", service.spec.name),
        string_attribute("service.version", image_tag(&pod.image)),
    ]);
    attributes
}

pub(super) fn resource(attributes: Vec<KeyValue>) -> Option<Resource> {
    Some(Resource {
        attributes,
        ..Resource::default()
    })
}
