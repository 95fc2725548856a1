//! The slots of the requests that wait in `/v1/changes`. No user can take all of them.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use parking_lot::Mutex;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use crate::error::Failure;
use crate::{Limits, slot};

/// Why a request gets no slot although its caller has room.
pub(crate) const BUSY: &str = "this node has reached its limit of requests that wait for changes";

const BUSY_FOR_USER: &str =
    "this user or key has reached its limit of requests that wait for changes on this node";

/// All slots of a listener.
pub(crate) struct Pollers {
    all: Arc<Semaphore>,
    of_a_user: usize,
    /// The share of each holder that has a slot. Its permits keep it alive.
    shares: Mutex<HashMap<String, Weak<Semaphore>>>,
}

impl Pollers {
    pub fn new(limits: &Limits) -> Self {
        Self {
            all: Arc::new(Semaphore::new(limits.max_pollers)),
            of_a_user: limits.max_pollers_of_a_user,
            shares: Mutex::default(),
        }
    }

    /// Takes a slot, which counts against the share of `holder` if there is one; 429 if none is free.
    pub fn take(&self, holder: Option<String>) -> Result<Vec<OwnedSemaphorePermit>, Failure> {
        let mut permits = Vec::new();
        if let Some(holder) = holder {
            permits.push(slot(&self.share_of(holder), BUSY_FOR_USER)?);
        }
        permits.push(slot(&self.all, BUSY)?);
        Ok(permits)
    }

    fn share_of(&self, holder: String) -> Arc<Semaphore> {
        let mut shares = self.shares.lock();
        if let Some(share) = shares.get(&holder).and_then(Weak::upgrade) {
            return share;
        }
        shares.retain(|_, share| share.strong_count() > 0);
        let share = Arc::new(Semaphore::new(self.of_a_user));
        shares.insert(holder, Arc::downgrade(&share));
        share
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_holder_has_a_share_of_the_slots_and_is_forgotten_without_one() {
        let pollers = Pollers::new(&Limits { max_pollers: 3, max_pollers_of_a_user: 2, ..Limits::default() });
        let take = |holder: &str| pollers.take(Some(holder.to_owned())).map_err(|refusal| refusal.to_json());
        let mut held = vec![take("anna").unwrap(), take("anna").unwrap()];
        assert!(take("anna").unwrap_err().contains(BUSY_FOR_USER));
        held.push(take("ben").unwrap());
        assert!(take("carl").unwrap_err().contains(BUSY));
        held.clear();
        assert!(take("anna").is_ok());
        assert_eq!(pollers.shares.lock().len(), 1);
    }
}
