//! Takes the peer's frames, and gives it credit as the streams are read.
//!
//! The connection never stops reading, since the windows bound what can arrive. So two ends with full sockets cannot deadlock.

use std::io;
use std::task::{Poll, Waker, ready};
use std::time::{Duration, Instant};

use super::super::MAX_FRAME_BYTES;
use super::super::frame::{ACK, FIN, HEADER_BYTES, Header, Kind, RST, SYN, violation};
use super::{Session, wake};

/// Bytes that are received before the session's lock is released, and other tasks run.
const BYTES_AT_ONCE: usize = 2 * MAX_FRAME_BYTES as usize;

/// What a header counts for among them.
const HEADER_COST: usize = 1 << 10;

/// How often the round trip is measured again while streams need credit.
const PING_EVERY: Duration = Duration::from_secs(10);

/// The least round trip that is assumed. An update also waits for a task at each end.
const LEAST_ROUND_TRIP: Duration = Duration::from_millis(1);

/// The frame that is being received.
pub enum IncomingFrame {
    /// So many bytes of its header have arrived.
    Header([u8; HEADER_BYTES], usize),
    /// So many bytes of its body are still to come.
    Body(Header, usize),
}

impl Default for IncomingFrame {
    fn default() -> Self {
        Self::Header([0; HEADER_BYTES], 0)
    }
}

/// The shortest round trip so far. Longer ones include queues, which a larger window would only fill further.
#[derive(Default)]
pub struct RoundTrip {
    shortest: Option<Duration>,
    /// The number of the last ping, and when it was sent.
    ping: Option<(u32, Instant)>,
}

impl Session {
    /// Moves a stream's next bytes into `buffer`. Returns 0 at the end of the stream or of the connection.
    pub fn poll_read(&mut self, id: u32, reader: &Waker, buffer: &mut [u8]) -> Poll<usize> {
        let stream = self.stream(id);
        let read = stream.unread.read(buffer);
        if read == 0 && stream.may_receive && !buffer.is_empty() {
            stream.reader = Some(reader.clone());
            return Poll::Pending;
        }
        if stream.may_receive && stream.window.consume(read as u32) {
            self.attempt(|session| session.update_window(id));
        }
        Poll::Ready(read)
    }

    /// Lets the peer send `wanted` bytes on a stream without waiting for credit, as far as the budget allows.
    pub fn widen_window(&mut self, id: u32, wanted: u32) {
        let Some(stream) = self.streams.get_mut(&id).filter(|stream| stream.may_receive) else { return };
        let value = stream.window.widen(wanted, &mut self.spare_window);
        if value > 0 {
            self.attempt(|session| session.grant(id, value));
        }
    }

    /// Receives frames until the socket has no more, or other tasks have their turn.
    pub(super) fn receive(&mut self) -> io::Result<()> {
        if self.round_trip.ping.is_none() {
            self.ping(Instant::now())?;
        }
        let mut received = 0;
        while let Poll::Ready(cost) = self.poll_receive()? {
            received += cost;
            if received >= BYTES_AT_ONCE {
                self.socket.driver.wake_by_ref();
                break;
            }
        }
        // On a slow link, a reader sees progress before the frame is complete.
        if let IncomingFrame::Body(header, _) = self.incoming
            && let Some(stream) = self.streams.get_mut(&header.stream)
            && !stream.unread.is_empty()
        {
            wake(&mut stream.reader);
        }
        Ok(())
    }

    /// Reads from the socket once, and returns what that counts for.
    fn poll_receive(&mut self) -> Poll<io::Result<usize>> {
        match self.incoming {
            IncomingFrame::Header(mut bytes, filled) => {
                let filled = filled + ready!(self.socket.poll_read(&mut bytes[filled..]))?;
                if filled < HEADER_BYTES {
                    self.incoming = IncomingFrame::Header(bytes, filled);
                } else {
                    self.incoming = IncomingFrame::default();
                    self.handle_header(Header::decode(bytes)?)?;
                }
                Poll::Ready(Ok(HEADER_COST))
            }
            IncomingFrame::Body(header, left) => {
                let read = match self.streams.get_mut(&header.stream) {
                    Some(stream) if stream.may_receive && !stream.is_dropped => {
                        let read = ready!(self.socket.poll_read(stream.unread.spare(left)))?;
                        stream.unread.commit(read);
                        read
                    }
                    // The peer has sent this before it learned that the stream was dropped.
                    _ => {
                        let mut discarded = [0; 4 << 10];
                        let length = left.min(discarded.len());
                        ready!(self.socket.poll_read(&mut discarded[..length]))?
                    }
                };
                self.expect_body(header, left - read);
                Poll::Ready(Ok(read))
            }
        }
    }

    fn handle_header(&mut self, header: Header) -> io::Result<()> {
        match header.kind {
            Kind::GoAway => return Err(violation("has closed the connection")),
            Kind::Ping => return self.handle_ping(header),
            Kind::Data if header.value > MAX_FRAME_BYTES => return Err(violation("sent too large a frame")),
            Kind::Data | Kind::WindowUpdate => {}
        }
        if header.has(SYN) {
            self.handle_new_stream(header.stream)?;
        }
        let stream = self.streams.get_mut(&header.stream);
        if header.kind == Kind::Data {
            if stream.is_some_and(|stream| !stream.window.admit(header.value)) {
                return Err(violation("sent more than a stream's window"));
            }
            self.expect_body(header, header.value as usize);
        } else if let Some(stream) = stream {
            let credit = stream.credit.checked_add(header.value);
            stream.credit = credit.ok_or_else(|| violation("granted more credit than a window can have"))?;
            wake(&mut stream.writer);
            self.expect_body(header, 0);
        }
        Ok(())
    }

    /// Goes on with the `left` bytes of a frame. Its flags take effect after the last one.
    fn expect_body(&mut self, header: Header, left: usize) {
        if left > 0 {
            self.incoming = IncomingFrame::Body(header, left);
            return;
        }
        self.incoming = IncomingFrame::default();
        let Some(stream) = self.streams.get_mut(&header.stream) else { return };
        if header.has(RST) {
            stream.abort();
        }
        if header.has(FIN) {
            stream.may_receive = false;
        }
        if !stream.may_receive || !stream.unread.is_empty() {
            wake(&mut stream.reader);
        }
    }

    fn update_window(&mut self, id: u32) -> io::Result<()> {
        let now = Instant::now();
        let round_trip = self.round_trip.shortest.map_or(Duration::ZERO, |it| it.max(LEAST_ROUND_TRIP));
        let mut spare = self.spare_window;
        let value = self.stream(id).window.update(now, round_trip, &mut spare);
        self.spare_window = spare;
        self.grant(id, value)?;
        if self.round_trip.ping.is_some_and(|(_, sent)| now.duration_since(sent) >= PING_EVERY) {
            self.ping(now)?;
        }
        Ok(())
    }

    fn grant(&mut self, id: u32, value: u32) -> io::Result<()> {
        let flags = std::mem::take(&mut self.stream(id).greeting);
        self.send_control(Header { kind: Kind::WindowUpdate, flags, stream: id, value })
    }

    fn ping(&mut self, now: Instant) -> io::Result<()> {
        let number = self.round_trip.ping.map_or(0, |(number, _)| number.wrapping_add(1));
        self.round_trip.ping = Some((number, now));
        self.send_control(Header::ping(SYN, number))
    }

    fn handle_ping(&mut self, header: Header) -> io::Result<()> {
        if !header.has(ACK) {
            return self.send_control(Header::ping(ACK, header.value));
        }
        if let Some((number, sent)) = self.round_trip.ping
            && number == header.value
        {
            let measured = sent.elapsed();
            self.round_trip.shortest = Some(self.round_trip.shortest.unwrap_or(measured).min(measured));
        }
        Ok(())
    }
}
