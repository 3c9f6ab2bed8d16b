//! Variables that Kubernetes sets in a pod for every Service of its namespace, and Docker for every
//! linked container. If the name of a service begins with `zmesh`, they look like settings.

use std::net::IpAddr;

/// Protocols in the names and values of these variables.
const PROTOCOLS: [&str; 3] = ["TCP", "UDP", "SCTP"];

/// The names of these variables. Each variable is a name and a value.
pub(super) fn names<'a>(variables: &[(&'a str, &'a str)]) -> Vec<&'a str> {
    let is_link = |(name, value): &&(&str, &str)| {
        is_service(name, value)
            || is_port(name, value)
            || is_docker_name(name, value)
            || is_docker_variable(name, variables)
    };
    variables
        .iter()
        .filter(is_link)
        .map(|(name, _)| *name)
        .collect()
}

/// `ZMESH_SERVICE_HOST`, `ZMESH_SERVICE_PORT` and `ZMESH_SERVICE_PORT_CLIENTS`.
fn is_service(name: &str, value: &str) -> bool {
    let is_port = value.parse::<u16>().is_ok();
    (name.ends_with("_SERVICE_HOST") && value.parse::<IpAddr>().is_ok())
        || (name.ends_with("_SERVICE_PORT") && is_port)
        || (name.contains("_SERVICE_PORT_") && is_port)
}

/// `ZMESH_PORT=tcp://10.0.0.1:5555`, `ZMESH_PORT_5555_TCP` and `ZMESH_PORT_5555_TCP_ADDR`.
fn is_port(name: &str, value: &str) -> bool {
    let mut details = name
        .match_indices("PORT_")
        .map(|(at, it)| &name[at + it.len()..]);
    is_address(name, value) || details.any(is_port_detail)
}

fn is_address(name: &str, value: &str) -> bool {
    let protocol = value.split_once("://").map(|(it, _)| it.to_uppercase());
    name.ends_with("_PORT") && protocol.is_some_and(|it| PROTOCOLS.contains(&&*it))
}

/// Whether the text is `5555_TCP`, possibly followed by a known word.
fn is_port_detail(text: &str) -> bool {
    let mut words = text.split('_');
    let port = words.next().is_some_and(|it| it.parse::<u16>().is_ok());
    let protocol = words.next().is_some_and(|it| PROTOCOLS.contains(&it));
    let word = words.next().unwrap_or("ADDR");
    let is_known = ["ADDR", "PORT", "PROTO", "START", "END"].contains(&word);
    port && protocol && is_known && words.next().is_none()
}

/// `ZMESH_NAME=/web/zmesh`: container and link. No node can have such a name.
fn is_docker_name(name: &str, value: &str) -> bool {
    let path = value.strip_prefix('/').and_then(|it| it.split_once('/'));
    let link = path.map(|(_, link)| link.replace('-', "_").to_uppercase());
    name.strip_suffix("_NAME")
        .is_some_and(|it| Some(it) == link.as_deref())
}

/// `ZMESH_ENV_PATH`: a variable of the linked container, whose address or name is there, too.
fn is_docker_variable(name: &str, variables: &[(&str, &str)]) -> bool {
    let mut links = name.match_indices("_ENV_").map(|(at, _)| &name[..at]);
    links.any(|link| {
        variables.iter().any(|(name, value)| {
            let is_of_link = name.rsplit_once('_').is_some_and(|(it, _)| it == link);
            is_of_link && (is_address(name, value) || is_docker_name(name, value))
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_of_kubernetes_and_docker_are_not_settings() {
        let links = [
            // Services `zmesh`, `zmesh-gossip`, `zmesh-node` and `zmesh-port`.
            ("ZMESH_SERVICE_HOST", "10.0.0.1"),
            ("ZMESH_SERVICE_PORT", "5555"),
            ("ZMESH_SERVICE_PORT_CLIENTS", "5555"),
            ("ZMESH_PORT", "tcp://10.0.0.1:5555"),
            ("ZMESH_PORT_5555_TCP", "tcp://10.0.0.1:5555"),
            ("ZMESH_PORT_5555_TCP_PROTO", "tcp"),
            ("ZMESH_PORT_5555_TCP_PORT", "5555"),
            ("ZMESH_PORT_5555_TCP_ADDR", "10.0.0.1"),
            ("ZMESH_GOSSIP_PORT", "tcp://[fd00::1]:5556"),
            ("ZMESH_GOSSIP_SERVICE_HOST", "fd00::1"),
            ("ZMESH_NODE_PORT", "udp://10.0.0.1:5555"),
            ("ZMESH_PORT_PORT_5555_SCTP_ADDR", "10.0.0.1"),
            // A service `zmesh-endpoint`.
            ("ZMESH_ENDPOINT_PORT", "tcp://10.0.0.1:6000"),
            // Links `zmesh` and `zmesh-b`.
            ("ZMESH_NAME", "/web/zmesh"),
            ("ZMESH_ENV_ZMESH_BIND", "0.0.0.0"),
            ("ZMESH_B_NAME", "/web/zmesh-b"),
            ("ZMESH_B_ENV_PATH", "/bin"),
            ("ZMESH_B_PORT_5555_TCP_START", "tcp://10.0.0.1:5555"),
        ];
        assert_eq!(names(&links), links.map(|(name, _)| name));
        let settings = [
            ("ZMESH_PORT", "7000"),
            ("ZMESH_PORT", "http://10.0.0.1"),
            ("ZMESH_GOSSIP_PORT", "x"),
            ("ZMESH_GOSSIP_PROT", "7000"),
            ("ZMESH_PORTS", "tcp://10.0.0.1:5555"),
            ("ZMESH_PORT_NUMBER", "7000"),
            ("ZMESH_PORT_5555", "7000"),
            ("ZMESH_SERVICE_HOST", "prices"),
            ("ZMESH_SERVICE", "prices:deadline=2s"),
            ("ZMESH_SERVICES", "prices:deadline=2s"),
            ("ZMESH_NAME", "/web/node"),
            ("ZMESH_ENV_NAME", "a"),
            ("ZMESH_ENDPOINT", "bind=tcp://10.0.0.1:6000"),
        ];
        assert_eq!(names(&settings), [""; 0]);
    }
}
