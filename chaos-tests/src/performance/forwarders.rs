//! Two hops that only copy bytes between a publisher and a subscriber: the least that any mesh
//! must do.

use std::io::{self, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::thread;

/// Starts forwarders for one connection each. Returns the endpoints for both sockets.
pub(super) fn start() -> io::Result<[String; 2]> {
    let bind = || TcpListener::bind("127.0.0.1:0");
    let (outer, between) = ([bind()?, bind()?], bind()?);
    let endpoints = [outer[0].local_addr()?, outer[1].local_addr()?];
    let inner = [
        TcpStream::connect(between.local_addr()?)?,
        between.accept()?.0,
    ];
    for (listener, inner) in outer.into_iter().zip(inner) {
        thread::spawn(move || {
            let (client, _) = listener.accept()?;
            let (from, to) = (inner.try_clone()?, client.try_clone()?);
            thread::spawn(move || copy(from, to));
            copy(client, inner)
        });
    }
    Ok(endpoints.map(|it| format!("tcp://{it}")))
}

fn copy(mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
    to.set_nodelay(true)?;
    let mut buffer = vec![0; 64 << 10];
    while let count @ 1.. = from.read(&mut buffer)? {
        to.write_all(&buffer[..count])?;
    }
    to.shutdown(Shutdown::Write)
}
