//! Subscribes with a socket of the crate `zmq`.

fn main() -> zmq::Result<()> {
    let socket = zmq::Context::new().socket(zmq::SUB)?;
    socket.set_subscribe(b"STOCK.")?;
    socket.connect("tcp://127.0.0.1:5555")?;
    loop {
        let frames = socket.recv_multipart(0)?;
        println!("{}", frames.join(&b' ').escape_ascii());
    }
}
