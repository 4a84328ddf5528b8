//! A WebSocket frame may take longer than a packet on TCP, as in version 0.2. See: docs/decisions/0089-websocket-frames-are-streamed.md.

use std::io::{ErrorKind, Write};
use std::net::TcpStream;
use std::time::Duration;

use quorate_tests::raw::{Connect, publish_bytes};
use quorate_tests::{DEADLINE, Serve, uninterrupted};
use tokio_tungstenite::tungstenite::{ClientRequestBuilder, Message, client};

/// Longer than the deadline of a packet.
const SECONDS: usize = 40;
const CONNACK: u8 = 0x20;
const PUBACK: u8 = 0x40;

#[test]
#[ignore = "minutes long; see CONTRIBUTING.md"]
fn websocket_frame_that_trickles_in_is_acknowledged() {
    let mut serve = Serve::new("slow-upload").unwrap();
    let address = format!("127.0.0.1:{}", serve.port);
    serve.start(&format!("[[listener]]\nkind = \"websocket\"\nbind = \"{address}\"\n")).unwrap();
    let request =
        ClientRequestBuilder::new(format!("ws://{address}/mqtt").parse().unwrap()).with_sub_protocol("mqtt");
    let stream = TcpStream::connect(&address).unwrap();
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    let (mut socket, _) = client(request, &stream).unwrap();
    socket.send(Message::binary(Connect::transient("modem").encode())).unwrap();
    assert_eq!(socket.read().unwrap().into_data()[0], CONNACK);

    let packet = publish_bytes("photo", &[7; 5000], false, Some(1));
    // A final binary frame with a 16-bit length, and a mask of zeros.
    let frame = [&[0x82, 0xfe], &(packet.len() as u16).to_be_bytes()[..], &[0; 4], &packet].concat();
    stream.set_read_timeout(Some(Duration::from_secs(1))).unwrap();
    for (second, piece) in frame.chunks(frame.len() / SECONDS).enumerate() {
        let heard = uninterrupted(|| stream.peek(&mut [0])).map_err(|error| error.kind());
        assert_eq!(heard, Err(ErrorKind::WouldBlock), "closed after {second} s");
        (&stream).write_all(piece).unwrap();
    }
    stream.set_read_timeout(Some(DEADLINE)).unwrap();
    assert_eq!(socket.read().unwrap().into_data()[0], PUBACK);
}
