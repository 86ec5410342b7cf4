//! Limits the memory that request bodies and responses use, so that slow clients cannot exhaust it.
//!
//! Each review (an `AdmissionReview` request) holds a [`Reservation`], first for its body and then for its response.
//! Small and large reviews have separate budgets, so that large reviews cannot crowd out small reviews.
//!
//! When a budget is used up, a review that is waiting for its client is *evicted*: its connection is closed and its
//! reservation is released. Eviction starts with the client that has reserved the most memory.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::util::http::Permit;

/// Which budget a review uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// The body has at most [`Limits::small`](super::limits::Limits::small) bytes. Nearly all reviews are small.
    Small,
    /// The body is larger, or the request has no `Content-Length`.
    Large,
}

/// The memory budgets of small and of large reviews.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<Mutex<Reservations>>);

#[derive(Debug)]
struct Reservations {
    /// The unreserved bytes for small reviews.
    available_small: usize,
    /// The unreserved bytes for large reviews.
    available_large: usize,
    /// IDs increase, so a lower ID means an older reservation.
    next_id: u64,
    entries: BTreeMap<u64, Entry>,
}

#[derive(Debug)]
struct Entry {
    /// The handle with which the connection can be closed.
    connection: Option<Permit>,
    size: Size,
    bytes: usize,
    /// Whether the client has yet to finish sending the body or reading the response. Only then is eviction allowed.
    waits_for_client: bool,
}

impl Entry {
    /// Returns the client's address. Requests without a connection, as in tests, count as one client.
    fn client(&self) -> IpAddr {
        self.connection
            .as_ref()
            .map_or(Ipv4Addr::UNSPECIFIED.into(), Permit::client)
    }
}

impl MemoryBudget {
    /// Creates the two budgets, with sizes in bytes.
    pub fn new(small: usize, large: usize) -> Self {
        Self(Arc::new(Mutex::new(Reservations {
            available_small: small,
            available_large: large,
            next_id: 0,
            entries: BTreeMap::new(),
        })))
    }

    /// Opens a reservation of zero bytes. `permit` is a handle to the review's connection, which an eviction closes.
    pub fn reserve(&self, permit: Option<Permit>, size: Size) -> Reservation {
        let mut reservations = self.lock();
        let id = reservations.next_id;
        reservations.next_id += 1;

        let entry = Entry {
            connection: permit,
            size,
            bytes: 0,
            waits_for_client: true,
        };
        reservations.entries.insert(id, entry);
        drop(reservations);
        Reservation {
            budget: self.clone(),
            id,
        }
    }

    fn lock(&self) -> MutexGuard<'_, Reservations> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Reservations {
    fn available(&mut self, size: Size) -> &mut usize {
        match size {
            Size::Small => &mut self.available_small,
            Size::Large => &mut self.available_large,
        }
    }

    fn release(&mut self, id: u64) -> Option<Entry> {
        let entry = self.entries.remove(&id)?;
        *self.available(entry.size) += entry.bytes;
        Some(entry)
    }

    /// Chooses the reservation to evict in favour of `requester_id`.
    ///
    /// Candidates are ranked by their client's total memory in this budget, largest first, and then by age, oldest first.
    fn eviction_candidate(&self, size: Size, requester_id: u64) -> Option<u64> {
        let in_budget = self.entries.iter().filter(move |(_, entry)| entry.size == size);
        let mut bytes_by_client: HashMap<IpAddr, usize> = HashMap::new();
        for (_, entry) in in_budget.clone() {
            *bytes_by_client.entry(entry.client()).or_default() += entry.bytes;
        }

        in_budget
            .filter(|(id, entry)| entry.waits_for_client && entry.bytes > 0 && **id != requester_id)
            .min_by_key(|(id, entry)| (std::cmp::Reverse(bytes_by_client.get(&entry.client())), **id))
            .map(|(id, _)| *id)
    }
}

/// Memory reserved by one review, released on drop.
#[derive(Debug)]
pub struct Reservation {
    budget: MemoryBudget,
    id: u64,
}

impl Reservation {
    /// Reserves more bytes, and evicts other reviews if necessary.
    ///
    /// Returns `false` if not enough memory can be freed, or if this review has itself been evicted.
    pub fn grow(&self, bytes: usize) -> bool {
        let mut reservations = self.budget.lock();
        let Some(size) = reservations.entries.get(&self.id).map(|entry| entry.size) else {
            return false;
        };

        while *reservations.available(size) < bytes {
            let candidate = reservations.eviction_candidate(size, self.id);
            let Some(evicted) = candidate.and_then(|id| reservations.release(id)) else {
                return false;
            };
            if let Some(connection) = evicted.connection {
                connection.close();
            }
        }

        *reservations.available(size) -= bytes;
        if let Some(entry) = reservations.entries.get_mut(&self.id) {
            entry.bytes += bytes;
        }
        true
    }

    /// Records that the whole request body has arrived. The review cannot be evicted while it is being processed.
    pub fn mark_complete(&self) {
        if let Some(entry) = self.budget.lock().entries.get_mut(&self.id) {
            entry.waits_for_client = false;
        }
    }

    /// Releases the memory of the request body, and reserves `bytes` for the response. Fails like [`Self::grow`].
    ///
    /// From now on the review can be evicted again, because the client may be slow to read the response.
    pub fn replace_by_answer(&self, bytes: usize) -> bool {
        let mut reservations = self.budget.lock();
        if let Some(entry) = reservations.entries.get_mut(&self.id) {
            entry.waits_for_client = true;
            let size = entry.size;
            let body_bytes = std::mem::take(&mut entry.bytes);
            *reservations.available(size) += body_bytes;
        }
        drop(reservations);
        self.grow(bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.budget.lock().release(self.id);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::Receiver;
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;
    use crate::util::http::ConnectionLimit;

    /// An open connection with a reservation in the budget for large reviews.
    struct Connection {
        reservation: Reservation,
        closed: Receiver<()>,
        _permit: Permit,
    }

    impl Connection {
        fn open(client: u8, limit: &ConnectionLimit, budget: &MemoryBudget) -> Self {
            let (permit, closed) = limit.take(IpAddr::from([10, 0, 0, client]));
            Self {
                reservation: budget.reserve(Some(permit.clone()), Size::Large),
                closed,
                _permit: permit,
            }
        }

        fn is_open(&mut self) -> bool {
            self.closed.try_recv() == Err(TryRecvError::Empty)
        }
    }

    #[test]
    fn eviction_closes_only_the_connection_with_the_oldest_reservation() {
        let limit = ConnectionLimit::new(10, 10);
        let budget = MemoryBudget::new(0, 100);
        let mut existing = [1, 1].map(|client| Connection::open(client, &limit, &budget));
        assert!(existing.iter().all(|connection| connection.reservation.grow(50)));
        let mut new = Connection::open(2, &limit, &budget);
        assert!(existing.iter_mut().all(Connection::is_open), "nothing is evicted yet");

        assert!(new.reservation.grow(50));

        assert_eq!(existing.each_mut().map(Connection::is_open), [false, true]);
        assert!(new.is_open());
    }

    #[test]
    fn eviction_starts_with_the_client_that_reserved_most_memory() {
        let limit = ConnectionLimit::new(10, 10);
        let budget = MemoryBudget::new(0, 100);
        // Client 1 has the oldest and largest reservation, but client 2 has more in total.
        let mut existing = [1, 2, 2].map(|client| Connection::open(client, &limit, &budget));
        for (connection, bytes) in existing.iter().zip([40, 30, 30]) {
            assert!(connection.reservation.grow(bytes));
        }
        let new = Connection::open(3, &limit, &budget);

        assert!(new.reservation.grow(20));
        assert_eq!(existing.each_mut().map(Connection::is_open), [true, false, true]);

        // Now client 1 has the most.
        assert!(new.reservation.grow(20));
        assert_eq!(existing.each_mut().map(Connection::is_open), [false, false, true]);
    }

    #[test]
    fn eviction_spares_reviews_whose_body_is_complete() {
        let budget = MemoryBudget::new(100, 100);
        let slow = budget.reserve(None, Size::Large);
        let complete = budget.reserve(None, Size::Large);
        assert!(slow.grow(60) && complete.grow(40));
        complete.mark_complete();

        let new = budget.reserve(None, Size::Large);
        assert!(new.grow(50), "evicts the slow review");
        assert!(!slow.grow(1), "an evicted review cannot grow");

        let other = budget.reserve(None, Size::Large);
        assert!(!other.grow(61), "the complete review keeps its 40 bytes");
        assert!(other.grow(60));

        drop((slow, other, new));
        assert!(complete.replace_by_answer(90) && !complete.grow(11));
        drop(complete);
        assert!(budget.reserve(None, Size::Large).grow(100), "all memory is released");
    }

    #[test]
    fn small_reviews_have_a_separate_budget() {
        let budget = MemoryBudget::new(100, 100);
        let large = budget.reserve(None, Size::Large);
        assert!(large.grow(100));

        assert!(budget.reserve(None, Size::Small).grow(100));
        assert!(large.grow(0), "the large review was not evicted");
    }
}
