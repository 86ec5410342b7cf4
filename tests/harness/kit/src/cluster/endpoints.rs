//! Computes the endpoints of a Service, because Kubernetes creates no EndpointSlice for pods on loopback.

use serde_json::Value;

use super::Cluster;

impl Cluster {
    /// `POD:PORT` for each pod that the first port of a Service routes to.
    pub fn endpoints(&self, namespace: &str, service: &str) -> Vec<String> {
        let get = |arguments: &[&str]| -> Value {
            let text = self.kubectl(
                &[&["get", "-o", "json", "--namespace", namespace], arguments].concat(),
                "",
            );
            serde_json::from_str(&text.expect_success(service)).expect("JSON")
        };

        let spec = get(&["service", service])["spec"].take();
        let labels = spec["selector"].as_object().expect("a selector").iter();
        let labels: Vec<_> = labels
            .map(|(key, value)| format!("{key}={}", value.as_str().unwrap()))
            .collect();
        let pods = get(&["pods", "-l", &labels.join(",")]);
        let target = &spec["ports"][0]["targetPort"];

        let is_ready = |condition: &Value| condition["type"] == "Ready" && condition["status"] == "True";
        let endpoint = |pod: &Value| {
            let serves = spec["publishNotReadyAddresses"] == true || items(&pod["status"]["conditions"]).any(is_ready);
            let mut ports = items(&pod["spec"]["containers"]).flat_map(|container| items(&container["ports"]));
            let port = ports.find(|port| port["name"] == *target || port["containerPort"] == *target)?;
            serves.then_some(format!(
                "{}:{}",
                pod["metadata"]["name"].as_str()?,
                port["containerPort"]
            ))
        };
        items(&pods["items"]).filter_map(endpoint).collect()
    }
}

fn items(list: &Value) -> impl Iterator<Item = &Value> {
    list.as_array().into_iter().flatten()
}
