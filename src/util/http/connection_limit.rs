//! Limits the number of open connections to a server, in total and per client.
//!
//! A new connection is never refused, because it may come from the API server or the kubelet. An existing connection is
//! closed instead. At the per-client limit, that connection belongs to the same client. At the total limit, it belongs
//! to the client with the most connections.
//!
//! Among a client's connections, those that have sent no request are closed first, then idle ones, then busy ones. Ties
//! go to the connection that has been in its state the longest.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::sync::oneshot;
use tokio::time::Instant;

/// The connection limit of one server.
#[derive(Clone, Debug)]
pub(crate) struct ConnectionLimit(Arc<Mutex<Table>>);

#[derive(Debug)]
struct Table {
    max_total: usize,
    max_per_client: usize,
    next_id: u64,
    open: BTreeMap<u64, Connection>,
}

#[derive(Debug)]
struct Connection {
    client: IpAddr,
    state: State,
    since: Instant,
    /// Dropping this sender closes the connection.
    _open: oneshot::Sender<()>,
}

/// State of a connection, in the order in which connections are closed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    /// No request has arrived yet.
    New,
    /// The last request has been handled.
    Idle,
    /// A request is being received or handled.
    Busy,
}

impl ConnectionLimit {
    pub(crate) fn new(max_total: usize, max_per_client: usize) -> Self {
        Self(Arc::new(Mutex::new(Table {
            max_total,
            max_per_client,
            next_id: 0,
            open: BTreeMap::new(),
        })))
    }

    /// Admits a connection from `client`. The receiver completes when the connection must close.
    pub(crate) fn take(&self, client: IpAddr) -> (Permit, oneshot::Receiver<()>) {
        let client = client_key(client);
        let mut table = self.lock();
        table.make_room(client);

        let (open, closed) = oneshot::channel();
        let id = table.next_id;
        table.next_id += 1;
        let connection = Connection {
            client,
            state: State::New,
            since: Instant::now(),
            _open: open,
        };
        table.open.insert(id, connection);
        drop(table);

        let registration = Registration {
            limit: self.clone(),
            id,
            client,
        };
        (Permit(Arc::new(registration)), closed)
    }

    fn lock(&self) -> MutexGuard<'_, Table> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// Closes one connection if a new connection from `new_client` would exceed a limit.
    fn make_room(&mut self, new_client: IpAddr) {
        let Some(client) = self.client_to_evict(new_client) else {
            return;
        };

        let evicted = self
            .open
            .iter()
            .filter(|(_, connection)| connection.client == client)
            .min_by_key(|(id, connection)| (connection.state, connection.since, **id));
        if let Some((&id, _)) = evicted {
            self.open.remove(&id);
        }
    }

    fn client_to_evict(&self, new_client: IpAddr) -> Option<IpAddr> {
        let mut counts: HashMap<IpAddr, usize> = HashMap::new();
        for connection in self.open.values() {
            *counts.entry(connection.client).or_default() += 1;
        }

        if counts
            .get(&new_client)
            .is_some_and(|count| *count >= self.max_per_client)
        {
            return Some(new_client);
        }
        if self.open.len() < self.max_total {
            return None;
        }

        // If the connecting client is tied for the most connections, close one of its own.
        counts
            .into_iter()
            .max_by_key(|(client, count)| (*count, *client == new_client))
            .map(|(client, _)| client)
    }
}

/// Returns the address that identifies a client. For IPv6 that is the /64 prefix, all of which one client can control.
fn client_key(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) if !address.is_loopback() => {
            let network = u128::from(address) & !u128::from(u64::MAX);
            IpAddr::V6(Ipv6Addr::from(network))
        }
        address => address,
    }
}

/// Counts one connection against the limit until the last clone is dropped.
#[derive(Clone, Debug)]
pub struct Permit(Arc<Registration>);

#[derive(Debug)]
struct Registration {
    limit: ConnectionLimit,
    id: u64,
    client: IpAddr,
}

impl Permit {
    pub(crate) fn client(&self) -> IpAddr {
        self.0.client
    }

    pub(crate) fn close(&self) {
        self.0.limit.lock().open.remove(&self.0.id);
    }

    pub(crate) fn mark_busy(&self) {
        self.set_state(State::Busy);
    }

    pub(crate) fn mark_idle(&self) {
        self.set_state(State::Idle);
    }

    fn set_state(&self, state: State) {
        if let Some(connection) = self.0.limit.lock().open.get_mut(&self.0.id) {
            connection.state = state;
            connection.since = Instant::now();
        }
    }
}

impl Drop for Registration {
    fn drop(&mut self) {
        self.limit.lock().open.remove(&self.id);
    }
}

#[cfg(test)]
mod tests {
    use tokio::sync::oneshot::error::TryRecvError;

    use super::*;

    /// A connection's permit, and the signal that closes the connection.
    type Admitted = (Permit, oneshot::Receiver<()>);

    fn is_open((_, closed): &mut Admitted) -> bool {
        closed.try_recv() == Err(TryRecvError::Empty)
    }

    fn client(number: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, number])
    }

    #[test]
    fn client_at_its_limit_loses_new_then_idle_then_oldest_connection() {
        let max_per_client = 3;
        let limit = ConnectionLimit::new(10, max_per_client);
        let mut other_client = limit.take(client(1));
        let mut connections: Vec<Admitted> = (0..3).map(|_| limit.take(client(2))).collect();
        connections[0].0.mark_busy();
        connections[1].0.mark_busy();
        connections[1].0.mark_idle();

        for (case, evicted) in [("no request yet", 2), ("idle", 1), ("busy for longest", 0)] {
            connections.push(limit.take(client(2)));
            connections.last().unwrap().0.mark_busy();
            assert!(!is_open(&mut connections[evicted]), "{case}");
        }

        assert!(is_open(&mut other_client));
        assert_eq!(limit.lock().open.len(), 4);
    }

    #[test]
    fn client_with_most_connections_loses_one_at_the_total_limit() {
        let max_total = 6;
        let limit = ConnectionLimit::new(max_total, 5);
        let mut few = [limit.take(client(1)), limit.take(client(2))];
        let mut many: Vec<Admitted> = (0..4).map(|_| limit.take(client(3))).collect();

        let mut new = limit.take(client(4));

        assert!(!is_open(&mut many[0]) && is_open(&mut many[1]));
        assert!(is_open(&mut new) && few.iter_mut().all(is_open));

        drop(many);
        assert_eq!(limit.lock().open.len(), 3, "dropped permits are released");
    }

    #[test]
    fn addresses_in_one_ipv6_64_prefix_count_as_one_client() {
        let key = |text: &str| client_key(text.parse().unwrap());

        assert_eq!(key("fd00::1"), key("fd00::ffff:2"));
        assert_ne!(key("fd00::1"), key("fd00:0:0:1::1"));
        assert_eq!(key("::ffff:10.0.0.1"), key("10.0.0.1"));
        assert_ne!(key("10.0.0.2"), key("10.0.0.1"));
        assert!(key("::1").is_loopback() && !key("::2").is_loopback());
    }
}
