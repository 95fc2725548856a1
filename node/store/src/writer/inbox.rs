//! What waits for the writer, in the order in which it is taken.

use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::time::Duration;

use crate::database::Message;

/// The most messages in one transaction.
pub(super) const MOST: usize = 512;

/// Where a transaction's messages come from.
pub(super) type Next = fn(&mut Inbox) -> Option<Message>;

/// Messages that have come. What only reads goes first, in a transaction of its own, whose commit waits for no disk.
pub(super) struct Inbox {
    receiver: Receiver<Message>,
    reading: VecDeque<Message>,
    others: VecDeque<Message>,
}

impl Inbox {
    pub(super) const fn new(receiver: Receiver<Message>) -> Self {
        Self { receiver, reading: VecDeque::new(), others: VecDeque::new() }
    }

    /// Waits for a message unless there is one, but no longer than `patience`, and takes all that have come. `opened`: there is
    /// a replica that could answer. `false` once nothing more can come.
    pub(super) fn wait(&mut self, patience: Duration, opened: bool) -> bool {
        if self.reading.is_empty() && self.others.is_empty() {
            match self.receiver.recv_timeout(patience) {
                Ok(message) => self.sort(message, opened),
                Err(RecvTimeoutError::Timeout) => {}
                Err(RecvTimeoutError::Disconnected) => return false,
            }
        }
        while self.reading.len() + self.others.len() < MOST
            && let Ok(message) = self.receiver.try_recv()
        {
            self.sort(message, opened);
        }
        true
    }

    fn sort(&mut self, message: Message, opened: bool) {
        let reads = opened && matches!(&message, Message::Input(input, ..) if input.only_reads());
        if reads { &mut self.reading } else { &mut self.others }.push_back(message);
    }

    pub(super) fn has_reading(&self) -> bool {
        !self.reading.is_empty()
    }

    /// Whether anything else has come.
    pub(super) fn has_others(&self) -> bool {
        !self.others.is_empty()
    }

    /// The next that only reads.
    pub(super) fn next_reading(&mut self) -> Option<Message> {
        self.reading.pop_front()
    }

    /// The next of the others, and of all that came since.
    pub(super) fn next(&mut self) -> Option<Message> {
        self.others.pop_front().or_else(|| self.receiver.try_recv().ok())
    }

    /// Waits for something that has not been looked at yet.
    pub(super) fn receive(&self, patience: Duration) -> Result<Message, RecvTimeoutError> {
        self.receiver.recv_timeout(patience)
    }

    /// Takes it later.
    pub(super) fn postpone(&mut self, message: Message) {
        self.others.push_back(message);
    }
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "a test fails by panicking")]
mod tests {
    use std::sync::Arc;

    use kepler_catalog::command::{Command, CommandId, Consistency};
    use kepler_members::replica::Input;
    use kepler_types::time::Instant;
    use kepler_types::version::Dot;
    use tokio::sync::Semaphore;

    use super::*;

    #[test]
    fn what_a_transaction_has_no_room_for_waits_for_the_next_and_not_for_another_message() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let permits = Arc::new(Semaphore::new(MOST + 3));
        for id in 0..MOST as u64 + 3 {
            let read = Command::Read { name: "x".parse().unwrap(), least: Consistency::Local };
            let permit = permits.clone().try_acquire_owned().unwrap();
            sender
                .send(Message::Input(Box::new(Input::Command(CommandId(id), read)), Instant::ZERO, permit))
                .unwrap();
        }
        let mut inbox = Inbox::new(receiver);
        assert!(inbox.wait(Duration::ZERO, true));
        assert_eq!(std::iter::from_fn(|| inbox.next_reading()).count(), MOST);
        assert!(inbox.wait(Duration::ZERO, true));
        assert!(inbox.next_reading().is_some());
        // What is left over, as where a transaction breaks off, needs no other message to be taken.
        drop(sender);
        assert!(inbox.wait(Duration::ZERO, true));
        assert_eq!(std::iter::from_fn(|| inbox.next_reading()).count(), 2);
        assert_eq!(permits.available_permits(), MOST + 3);
    }

    #[test]
    fn what_only_reads_is_taken_before_what_came_earlier() {
        let (sender, receiver) = std::sync::mpsc::channel();
        let permits = Arc::new(Semaphore::new(4));
        let dot: Dot = "node-a.0000000000000001.1".parse().unwrap();
        let read = || Command::Read { name: "x".parse().unwrap(), least: Consistency::Local };
        for (id, command) in
            [Command::Abort { dot }, read(), Command::Settle { dot }, read()].into_iter().enumerate()
        {
            let permit = permits.clone().try_acquire_owned().unwrap();
            sender
                .send(Message::Input(
                    Box::new(Input::Command(CommandId(id as u64), command)),
                    Instant::ZERO,
                    permit,
                ))
                .unwrap();
        }
        let id = |message: Option<Message>| match message {
            Some(Message::Input(input, ..)) => match *input {
                Input::Command(CommandId(id), _) => Some(id),
                _ => None,
            },
            _ => None,
        };
        let mut inbox = Inbox::new(receiver);
        assert!(inbox.wait(Duration::ZERO, true));
        assert_eq!(
            [id(inbox.next_reading()), id(inbox.next_reading()), id(inbox.next_reading())],
            [Some(1), Some(3), None]
        );
        assert_eq!([id(inbox.next()), id(inbox.next()), id(inbox.next())], [Some(0), Some(2), None]);
        // Without a replica nobody could answer.
        let permit = permits.clone().try_acquire_owned().unwrap();
        sender
            .send(Message::Input(Box::new(Input::Command(CommandId(4), read())), Instant::ZERO, permit))
            .unwrap();
        assert!(inbox.wait(Duration::ZERO, false));
        assert!(!inbox.has_reading() && inbox.has_others());
        drop(sender);
        assert_eq!(id(inbox.next()), Some(4));
        assert!(!inbox.wait(Duration::ZERO, true));
    }
}
