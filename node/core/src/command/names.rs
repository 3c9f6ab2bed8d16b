//! Checks the names of queues and services.

use super::majordomo::Header;
use crate::names::{MAX_QUEUE_BYTES, MAX_SERVICE_BYTES, RESERVED_RULE, id, is_reserved};

/// The name prefix of the Majordomo management services, which the mesh answers itself.
const MANAGEMENT: &[u8] = b"mmi.";

/// Why a service's name is invalid, or `None` if it is valid.
pub fn wrong_service_name(service: &[u8]) -> Option<String> {
    if service.is_empty() || service.len() > MAX_SERVICE_BYTES {
        let bytes = service.len();
        return Some(format!(
            "a service has a name of 1 to {MAX_SERVICE_BYTES} bytes, this one has {bytes}: a \
             request is [service, body…]"
        ));
    }
    let is_protocol = Header::read(service).is_some();
    let reserved = is_reserved(service) || id::is_like(service) || is_protocol;
    reserved.then(|| {
        "names that begin with $zmesh., $group. or $client., look like a request's id, or are the \
         header of a Majordomo message are reserved"
            .into()
    })
}

/// Why no worker may register for a service with this name, or `None` if the name is allowed.
pub fn wrong_worker_name(service: &[u8]) -> Option<String> {
    wrong_service_name(service).or_else(|| {
        let own = is_management(service);
        own.then(|| "services that begin with mmi. are reserved".into())
    })
}

/// Why a queue's name is invalid, or `None` if it is valid.
pub fn wrong_queue_name(queue: &[u8]) -> Option<String> {
    if queue.is_empty() || queue.len() > MAX_QUEUE_BYTES {
        let bytes = queue.len();
        return Some(format!(
            "a queue has a name of 1 to {MAX_QUEUE_BYTES} bytes, this one has {bytes}: a task is \
             [queue, body…]"
        ));
    }
    is_reserved(queue).then(|| RESERVED_RULE.into())
}

/// Whether this is a Majordomo management service (`mmi.…`), which the mesh answers itself.
pub(crate) fn is_management(service: &[u8]) -> bool {
    service.starts_with(MANAGEMENT)
}
