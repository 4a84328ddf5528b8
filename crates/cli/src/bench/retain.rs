//! The retained messages that a measurement stores beforehand, or deletes afterwards.
//!
//! Invariants: each is acknowledged before the call returns.

use bytes::Bytes;
use quorate_client::{self as client, ClientError, Connection};
use quorate_codec::{Packet, PacketId, QoS};

use super::measurement::Bench;
use super::session;

/// Messages to be retained that wait for their acknowledgement.
const WINDOW: usize = 64;

/// Publishes a message to be retained for each topic, or deletes it.
pub async fn publish(
    connection: &mut Connection,
    count: u32,
    topic: impl Fn(u32) -> String,
    payload: &'static [u8],
) -> Result<(), ClientError> {
    let (mut sent, mut acknowledged) = (0, 0);
    while acknowledged < count {
        while sent < count && usize::try_from(sent - acknowledged).unwrap_or(WINDOW) < WINDOW {
            let name = client::topic_name(&topic(sent)).map_err(|problem| ClientError::Encode { problem })?;
            let number = u16::try_from(sent % u32::from(u16::MAX)).unwrap_or(0).saturating_add(1);
            let qos = client::publish_qos(QoS::AtLeastOnce, PacketId::new(number).unwrap_or(PacketId::MIN));
            let mut publish = client::publish_packet(name, Bytes::from_static(payload), qos);
            publish.retain = true;
            connection.queue(&Packet::Publish(publish))?;
            sent += 1;
        }
        connection.exchange(None).await?;
        while let Some(packet) = connection.next_packet()? {
            if let Packet::PubAck(answer) = packet {
                if answer.reason.is_failure() {
                    return Err(ClientError::Refused {
                        reason: answer.reason,
                        text: "a retained message".into(),
                    });
                }
                acknowledged += 1;
            }
        }
    }
    Ok(())
}

/// Deletes the message of the `at`th publisher through its broker, so that the deletion follows the last message even at QoS 0.
pub async fn delete(bench: &Bench, at: usize, topic: &str) -> Result<(), ClientError> {
    let (mut connection, _) = session::open(bench, &format!("d{at}"), at, false).await?;
    publish(&mut connection, 1, |_| topic.to_owned(), b"").await?;
    session::close(connection).await
}
