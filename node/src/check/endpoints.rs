//! The problems of endpoints.

use super::words::printable;
use super::{Finding, Level};
use crate::report::current::Overview;

/// The endpoints of one node that are down. They are warnings, because the mesh itself works.
pub(super) fn problems_of(overview: &Overview) -> impl Iterator<Item = Finding> {
    let down = overview.endpoints.iter().filter(|it| it.is_down());
    down.map(|endpoint| {
        let subject = format!(
            "{} {} of {}",
            endpoint.role, endpoint.address, overview.node.name
        );
        let error = endpoint.last_error.as_deref().unwrap_or("no error yet");
        let kind = endpoint
            .tunnel()
            .map_or("endpoint".into(), |it| format!("tunnel {it}:"));
        let text = printable(&format!("{kind} {subject} is down: {error}"));
        Finding::new("endpoints", Level::Warning, subject, text)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::report::current::Endpoint;

    #[test]
    fn only_an_endpoint_that_is_down_is_a_warning() {
        let endpoints = Endpoint::STATES.map(|state| Endpoint {
            role: "connect".into(),
            address: "tcp://feed:1".into(),
            state: state.into(),
            last_error: Some("refused".into()),
            ..Endpoint::default()
        });
        let mut overview = Overview::default();
        overview.node.name = "a".into();
        overview.endpoints = endpoints.into();
        let found: Vec<_> = problems_of(&overview)
            .map(|it| (it.level, it.text))
            .collect();
        let text = "endpoint connect tcp://feed:1 of a is down: refused";
        assert_eq!(found, [(Level::Warning, text.to_string())]);
    }
}
