//! Checks that the keys of each endpoint fit together, and that the endpoints fit each other.

use zmesh_core::command::{wrong_queue_name, wrong_service_name, wrong_worker_name};
use zmesh_core::names::{RESERVED_RULE, is_reserved};

use super::SocketType::{Pub, Pull, Push, Rep, Req, Router, Sub};
use super::{Endpoint, EndpointAddress, MAX_ENDPOINT_CREDIT, MAX_ENDPOINTS, Role};
use crate::settings::{ConfigError, MAX_RULES, NodeConfig, RuleSubject};

/// The longest topic or prefix. It is short because the topic is added to even the smallest
/// message.
const MAX_TOPIC_BYTES: usize = 255;

/// Checks the number of endpoints, then each endpoint by itself and against those before it.
pub(in crate::settings) fn check_endpoints(config: &NodeConfig) -> Result<(), ConfigError> {
    let setting = "endpoint";
    let all = &config.endpoints;
    if all.len() > MAX_ENDPOINTS {
        let problem = format!("at most {MAX_ENDPOINTS}");
        return Err(ConfigError { setting, problem });
    }

    for (index, endpoint) in all.iter().enumerate() {
        let conflict = || {
            all[..index]
                .iter()
                .find_map(|it| endpoint.conflict_with(it))
        };
        let problem = endpoint.problem().or_else(conflict);
        if let Some(problem) = problem.or_else(|| endpoint.unknown_client(config)) {
            let setting = endpoint.setting();
            let problem = format!("{endpoint}: {problem}");
            return Err(ConfigError { setting, problem });
        }
    }

    Ok(())
}

impl Endpoint {
    /// Why the endpoint is invalid by itself, or `None` if it is valid.
    pub fn problem(&self) -> Option<String> {
        let wrong = self
            .wrong_address()
            .or_else(|| self.wrong_key())
            .or_else(|| self.wrong_security());
        wrong.map(String::from).or_else(|| self.wrong_value())
    }

    fn wrong_address(&self) -> Option<&'static str> {
        match (&self.address, self.role) {
            (EndpointAddress::Tcp { host, port }, Role::Connect) if host == "*" || *port == 0 => {
                Some("connect needs the host and the port that the program binds")
            }
            _ => None,
        }
    }

    /// Finds a configuration key that is missing, or has no meaning for this endpoint.
    fn wrong_key(&self) -> Option<&'static str> {
        let is = |patterns: [_; 2]| self.pattern().is_some_and(|it| patterns.contains(&it));
        let connects = self.role == Role::Connect;
        let has_file = match &self.address {
            EndpointAddress::Ipc(path) => !connects && !path.to_string_lossy().starts_with('@'),
            _ => false,
        };
        let rules = [
            (
                connects && self.socket.is_none() && self.tunnel.is_none(),
                "connect needs socket, the type of the program's socket",
            ),
            (
                is([Req, Rep]) && self.service.is_none(),
                "this socket needs a service",
            ),
            (
                is([Push, Pull]) && self.queue.is_none(),
                "this socket needs a queue",
            ),
            (
                !is([Pub, Sub]) && self.topic.is_some(),
                "topic is for the sockets PUB, XPUB, SUB and XSUB",
            ),
            (
                !is([Pub, Sub]) && !self.prefixes.is_empty(),
                "prefixes is for the sockets PUB, XPUB, SUB and XSUB",
            ),
            (
                !is([Req, Rep]) && self.service.is_some(),
                "service is for the sockets REQ, DEALER, REP and ROUTER",
            ),
            (
                !is([Push, Pull]) && self.queue.is_some(),
                "queue is for the sockets PUSH and PULL",
            ),
            (
                self.socket != Some(Router) && self.credit.is_some(),
                "credit is for the socket ROUTER",
            ),
            (
                self.pattern() != Some(Req) && self.errors,
                "errors is for the sockets REQ and DEALER",
            ),
            (
                self.pattern() != Some(Sub) && self.group.is_some(),
                "group is for the sockets SUB and XSUB",
            ),
            (!connects && self.failover, "failover is for connect"),
            (
                !has_file && self.mode.is_some(),
                "mode is for bind with ipc:// and a file",
            ),
        ];
        rules
            .into_iter()
            .find_map(|(is_wrong, text)| is_wrong.then_some(text))
    }

    fn wrong_security(&self) -> Option<&'static str> {
        let connects = self.role == Role::Connect;
        Some(match (self.server_key, self.login()) {
            (Some(_), _) if !connects => "server-key is for connect: with bind, set key",
            (_, Some(_)) if !connects => "username is for connect: with bind, set key",
            (Some(_), Some(_)) => "server-key is for CURVE, and username for PLAIN: keep one",
            (None, _) if connects && self.key.is_some() => {
                "key needs server-key, the public key of the other side"
            }
            (_, None) if self.password.is_some() => "password-file needs username",
            (_, Some(login)) if login.iter().any(|it| it.len() > u8::MAX.into()) => {
                "a username or password has at most 255 bytes"
            }
            _ => return None,
        })
    }

    /// Describes the first setting of this endpoint that has an invalid value, if any.
    fn wrong_value(&self) -> Option<String> {
        let topics = || self.topic.iter().chain(&self.prefixes);
        if self
            .credit
            .is_some_and(|it| !(1..=MAX_ENDPOINT_CREDIT).contains(&it))
        {
            return Some(format!("credit is 1 to {MAX_ENDPOINT_CREDIT}"));
        } else if self.mode.is_some_and(|it| it > 0o777) {
            return Some("mode is at most 777".into());
        } else if self.prefixes.len() > MAX_RULES {
            return Some(format!("at most {MAX_RULES} prefixes"));
        } else if self.topic.as_deref() == Some("") {
            return Some("the topic is empty: leave it out".into());
        } else if topics().any(|it| it.len() > MAX_TOPIC_BYTES) {
            return Some(format!(
                "a topic or prefix has at most {MAX_TOPIC_BYTES} bytes"
            ));
        } else if topics().any(|it| is_reserved(it.as_bytes())) {
            return Some(RESERVED_RULE.into());
        } else if let Some(group) = &self.group {
            return RuleSubject::Group(group).problem().map(String::from);
        }

        let name = self.name()?.as_bytes();
        match self.pattern()? {
            Req => wrong_service_name(name),
            Rep => wrong_worker_name(name),
            Push | Pull => wrong_queue_name(name),
            _ => None,
        }
    }

    fn unknown_client(&self, config: &NodeConfig) -> Option<String> {
        let name = self.client.as_ref()?;
        let rules = &config.security.rules;
        let is_known = rules.iter().any(|rule| rule.name == *name);
        if is_known {
            return None;
        }
        Some(format!("no [[client]] rule has the name {name:?}: add one"))
    }

    fn conflict_with(&self, other: &Self) -> Option<String> {
        let is_free_port = matches!(self.address, EndpointAddress::Tcp { port: 0, .. });
        if self.address != other.address || is_free_port {
            return None;
        }
        if self.role == Role::Bind || other.role == Role::Bind {
            return Some("another endpoint or tunnel has this address: give each its own".into());
        }

        let overlap = self.overlap_with(other)?;
        match [self.pattern()?, other.pattern()?] {
            [Pub, Sub] | [Sub, Pub] => Some(format!(
                "topics that begin with {overlap:?} would be imported and exported in a loop: give \
                 both endpoints prefixes that do not overlap"
            )),
            [Pub, Pub] | [Sub, Sub] if self.topic == other.topic => Some(format!(
                "another endpoint also carries the topics that begin with {overlap:?}, so they \
                 would arrive twice: give both prefixes that do not overlap"
            )),
            _ => None,
        }
    }

    /// A prefix, as the mesh sees it, of messages that cross both endpoints. The endpoints'
    /// prefixes must overlap both in the program and in the mesh.
    fn overlap_with<'a>(&'a self, other: &'a Self) -> Option<&'a str> {
        let common = |one: Vec<&'a str>, other: Vec<&'a str>| {
            let pair = one
                .iter()
                .flat_map(|a| other.iter().map(move |b| (*a, *b)))
                .find(|(a, b)| a.starts_with(b) || b.starts_with(a));
            pair.map(|(a, b)| a.max(b))
        };
        common(self.program_prefixes(), other.program_prefixes())?;
        common(self.mesh_prefixes(), other.mesh_prefixes())
    }

    /// The prefixes of the messages that cross the endpoint, as the program sees them.
    pub(crate) fn program_prefixes(&self) -> Vec<&str> {
        if self.prefixes.is_empty() {
            vec![""]
        } else {
            self.prefixes.iter().map(String::as_str).collect()
        }
    }

    /// The prefixes of the messages that cross the endpoint, as this mesh sees them.
    pub(crate) fn mesh_prefixes(&self) -> Vec<&str> {
        let topic = self.topic.as_deref();
        topic.map_or_else(|| self.program_prefixes(), |it| vec![it])
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::SocketType;

    fn site(socket: SocketType, topic: Option<&str>, prefixes: &[&str]) -> Endpoint {
        Endpoint {
            socket: Some(socket),
            topic: topic.map(String::from),
            prefixes: prefixes.iter().map(ToString::to_string).collect(),
            ..Endpoint::new(Role::Connect, "tcp://hub:5555".parse().unwrap())
        }
    }

    fn problem(endpoints: &[Endpoint]) -> String {
        let mut config = NodeConfig::named("a");
        config.endpoints = endpoints.to_vec();
        config.check().err().map_or(String::new(), |it| it.problem)
    }

    #[test]
    fn prefixes_that_make_a_loop_are_refused() {
        let both = |import, export| problem(&[site(Pub, None, import), site(Sub, None, export)]);
        assert!(both(&["a."], &["b.", "a.x"]).contains("\"a.x\" would be imported and exported"));
        assert!(both(&[], &["b."]).contains("loop"));
        assert_eq!(both(&["a."], &["b."]), "");
        let wrapped = |export| problem(&[site(Pub, Some("hub"), &[]), site(Sub, None, export)]);
        assert!(wrapped(&["h"]).contains("loop"));
        assert_eq!(wrapped(&["b."]), "");
    }

    #[test]
    fn an_endpoint_that_would_double_messages_is_refused() {
        let both = |one, other| problem(&[site(Pub, None, one), site(Pub, None, other)]);
        assert!(both(&["a"], &["ab"]).contains("twice"));
        assert_eq!(both(&["a"], &["b"]), "");
    }

    #[test]
    fn keys_must_fit_the_socket() {
        assert!(problem(&[site(Req, None, &[])]).ends_with("this socket needs a service"));
        assert!(problem(&[site(Pub, Some("$zmesh.a"), &[])]).contains("reserved"));
        for (socket, group, text) in [(Pub, "a", "group is for"), (Sub, "a b", "no spaces")] {
            let mut endpoint = site(socket, None, &[]);
            endpoint.group = Some(group.into());
            assert!(problem(&[endpoint]).contains(text));
        }
        let mut endpoint = site(Pub, None, &[]);
        endpoint.client = Some("feed".into());
        assert!(problem(&[endpoint]).contains("no [[client]] rule"));
    }
}
