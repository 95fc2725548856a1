//! Limits how fast passwords can be guessed on one node.
//!
//! A guesser uses up the budget of their own address first, so the user can still sign in from elsewhere. The budget of a user
//! stops many addresses together, and does not apply in the home network. Names without a user are counted alike.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use kepler_types::access::{KeyId, UserName};
use kepler_types::invitation::is_private;
use kepler_types::time::Instant;

use crate::sharing::person::caseless;

/// The most budgets that are tracked. Beyond that, the least used is forgotten.
const MAX_BUDGETS: usize = 4_096;

/// What a wrong password counts against.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Budget {
    /// A link, or a device that changes its user's password.
    Key(KeyId),
    /// One user from one address.
    UserAt(String, IpAddr),
    /// All users from one address.
    Address(IpAddr),
    /// One user from all addresses outside the home.
    User(String),
}

impl Budget {
    /// The budgets of a sign-in.
    pub fn of_sign_in(user: &UserName, client: IpAddr, is_at_home: bool) -> Vec<Self> {
        let address = customer_of(client, is_at_home);
        let everywhere = (!is_at_home).then(|| Self::User(caseless(user)));
        [Self::UserAt(caseless(user), address), Self::Address(address)]
            .into_iter()
            .chain(everywhere)
            .collect()
    }

    /// The budgets of a sign-in that names no user. All addresses outside the home share the second one.
    pub fn of_stranger(client: IpAddr, is_at_home: bool) -> Vec<Self> {
        let everywhere = (!is_at_home).then(|| Self::User(String::new()));
        std::iter::once(Self::Address(customer_of(client, is_at_home))).chain(everywhere).collect()
    }

    /// The wrong passwords that it allows at once, and the time in which it regains one.
    const fn rate(&self) -> (u32, Duration) {
        match self {
            Self::Key(_) | Self::UserAt(..) => (10, Duration::from_secs(60)),
            Self::Address(_) => (30, Duration::from_secs(20)),
            Self::User(_) => (200, Duration::from_secs(5)),
        }
    }
}

/// Whether a client is in the home network of the node that it has reached at `local`.
pub fn is_at_home(client: IpAddr, local: IpAddr) -> bool {
    is_private(client.to_canonical()) || network_of(client, 64) == network_of(local, 64)
}

/// The addresses that count as one. An internet provider gives a customer up to a /48.
const fn customer_of(client: IpAddr, is_at_home: bool) -> IpAddr {
    if is_at_home { client } else { network_of(client, 48) }
}

/// An IPv4 address, or the first `bits` of an IPv6 address.
const fn network_of(address: IpAddr, bits: u32) -> IpAddr {
    match address.to_canonical() {
        IpAddr::V6(ip) => IpAddr::V6(Ipv6Addr::from_bits(ip.to_bits() & !(u128::MAX >> bits))),
        ip @ IpAddr::V4(_) => ip,
    }
}

/// For each budget in use, when it is whole again.
#[derive(Default)]
pub struct Attempts(BTreeMap<Budget, Instant>);

impl Attempts {
    /// Counts an attempt against all of `budgets`, or against none.
    ///
    /// # Errors
    /// The time until the attempt is allowed.
    pub fn count(&mut self, budgets: &[Budget], now: Instant) -> Result<(), Duration> {
        let waits = budgets.iter().filter_map(|budget| {
            let (burst, every) = budget.rate();
            Some(self.0.get(budget)?.since(now).saturating_sub(every * (burst - 1)))
        });
        if let Some(wait) = waits.max().filter(|wait| !wait.is_zero()) {
            return Err(wait);
        }
        while self.0.len() + budgets.len() > MAX_BUDGETS
            && let Some(least) =
                self.0.iter().min_by_key(|(_, whole)| **whole).map(|(budget, _)| budget.clone())
        {
            self.0.remove(&least);
        }
        for budget in budgets {
            let whole = self.0.entry(budget.clone()).or_insert(now);
            *whole = now.max(*whole) + budget.rate().1;
        }
        Ok(())
    }

    /// Takes back an attempt that was not wrong.
    pub fn refund(&mut self, budgets: &[Budget], now: Instant) {
        for budget in budgets {
            if let Some(whole) = self.0.get_mut(budget) {
                *whole = now + whole.since(now).saturating_sub(budget.rate().1);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(secs: u64) -> Instant {
        Instant::ZERO + Duration::from_secs(secs)
    }

    fn budgets(user: &str, address: &str) -> Vec<Budget> {
        let client = address.parse().unwrap();
        Budget::of_sign_in(
            &user.parse().unwrap(),
            client,
            is_at_home(client, "2001:db8:ffff::1".parse().unwrap()),
        )
    }

    fn allowed(attempts: &mut Attempts, tries: usize, each: impl Fn(usize) -> Vec<Budget>) -> usize {
        (0..tries).filter(|number| attempts.count(&each(*number), at(0)).is_ok()).count()
    }

    #[test]
    fn an_address_has_ten_guesses_and_then_one_a_minute_and_never_locks_the_user_out() {
        let (mut attempts, guesser) = (Attempts::default(), budgets("ANNA", "2001:db8::1"));
        assert_eq!(allowed(&mut attempts, 500, |n| budgets("anna", &format!("2001:db8:0:{n}::"))), 10);
        assert_eq!(attempts.count(&guesser, at(15)), Err(Duration::from_secs(45)));
        assert_eq!((60..86_400).filter(|secs| attempts.count(&guesser, at(*secs)).is_ok()).count(), 1_439);
        let owner = budgets("anna", "192.0.2.1");
        for _ in 0..500 {
            attempts.count(&owner, at(86_400)).unwrap();
            attempts.refund(&owner, at(86_400));
        }
    }

    #[test]
    fn strangers_from_many_addresses_share_a_budget_that_the_home_does_not_need() {
        let mut attempts = Attempts::default();
        let outside = |n| Budget::of_stranger(format!("2001:db8:{n}::").parse().unwrap(), false);
        assert_eq!(allowed(&mut attempts, 300, outside), 200);
        assert_eq!(
            allowed(&mut attempts, 99, |_| Budget::of_stranger("10.0.0.1".parse().unwrap(), true)),
            30
        );
    }

    #[test]
    fn many_names_or_addresses_are_limited_too_and_make_no_guesser_forgotten() {
        let mut attempts = Attempts::default();
        assert_eq!(allowed(&mut attempts, 99, |n| budgets(&n.to_string(), "192.0.2.1")), 30);
        assert_eq!(allowed(&mut attempts, 300, |n| budgets("anna", &format!("2001:db8:{n}::"))), 200);
        for home in ["::ffff:192.168.1.5", "2001:db8:ffff::5"] {
            assert_eq!(attempts.count(&budgets("anna", home), at(0)), Ok(()));
        }
        allowed(&mut attempts, MAX_BUDGETS / 2, |n| budgets(&n.to_string(), &format!("2001:db8:{n}::")));
        assert!(attempts.0.len() <= MAX_BUDGETS);
        assert!(attempts.count(&budgets("ben", "192.0.2.1"), at(0)).is_err());
    }
}
