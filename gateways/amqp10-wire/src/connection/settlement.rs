//! Dispositions in both directions (section 2.6.12).
//!
//! This end never waits for the peer to settle. So it keeps nothing about an incoming delivery.

use super::link::Endpoint;
use super::{Connection, Delivery, Event};
use crate::{DeliveryState, Disposition, Error, Role, condition};

/// The rest of a range from the peer. Its cost is in the deliveries that it finds, not in its width.
pub(super) struct DispositionCursor {
    channel: u16,
    next: u32,
    last: u32,
    settled: bool,
    state: Option<DeliveryState>,
}

impl Connection {
    /// Settles a delivery, and tells the peer its state, unless the peer has settled it.
    pub fn settle(&mut self, delivery: Delivery, state: DeliveryState) {
        if delivery.settled_by_peer || !self.links.contains_key(&delivery.link) {
            return;
        }
        if delivery.role == Role::Sender {
            self.remove_unsettled(delivery.link.channel, delivery.id);
        }
        self.output.settle(delivery.link.channel, delivery.role, delivery.id, state);
    }

    /// Tells the peer a state without settling, so that it can give another outcome after a rollback.
    pub fn update(&mut self, delivery: Delivery, state: DeliveryState) {
        let Delivery { link, id, role, settled_by_peer } = delivery;
        if !settled_by_peer && self.links.contains_key(&link) {
            let disposition = Disposition { role, first: id, state: Some(state), ..Disposition::default() };
            self.output.frame(link.channel, disposition.into());
        }
    }

    /// Makes room after [`SendError::Full`](crate::SendError::Full): the link with the most unsettled
    /// deliveries settles its older half, without a state. Returns how many.
    pub fn shed_unsettled(&mut self) -> usize {
        let senders = self.links.iter().filter_map(|(id, link)| match &link.endpoint {
            Endpoint::Sender(sender) if link.is_attached() => Some((id.channel, &sender.unsettled)),
            _ => None,
        });
        let Some((channel, ids)) = senders.max_by_key(|(_, ids)| ids.len()) else { return 0 };
        let next_id = self.sessions.get(&channel).map_or(0, |session| session.next_delivery_id);
        let oldest_first = ids.range(next_id..).chain(ids.range(..next_id));
        let shed: Vec<u32> = oldest_first.take(ids.len().div_ceil(2)).copied().collect();
        for run in shed.chunk_by(|id, next| id.checked_add(1) == Some(*next)) {
            run.iter().for_each(|id| self.remove_unsettled(channel, *id));
            let range = Disposition { first: run[0], last: run.last().copied(), ..Disposition::default() };
            self.output.frame(channel, Disposition { role: Role::Sender, settled: true, ..range }.into());
        }
        shed.len()
    }

    pub(super) fn on_disposition(&mut self, peer_channel: u16, range: Disposition) -> Result<(), Error> {
        let channel = self.session_on(peer_channel)?.channel;
        let Disposition { role, first, last, settled, state, .. } = range;
        let last = last.unwrap_or(first);
        // Read as a range that wraps around, it would settle nearly every delivery.
        if last.wrapping_sub(first).cast_signed() < 0 {
            let description = format!("a disposition's last, {last}, comes before its first, {first}");
            return Err(Error::new(condition::INVALID_FIELD, description));
        }
        let has_outcome = !matches!(state, None | Some(DeliveryState::Received { .. }));
        if role == Role::Receiver && (settled || has_outcome) {
            self.disposition = Some(DispositionCursor { channel, next: first, last, settled, state });
        }
        Ok(())
    }

    pub(super) fn next_disposition(&mut self) -> Option<Event> {
        let DispositionCursor { channel, next, last, settled, state } = self.disposition.take()?;
        let unsettled = &self.sessions.get(&channel)?.unsettled;
        let (&id, (link, tag)) = if next <= last {
            unsettled.range(next..=last).next()?
        } else {
            unsettled.range(next..).chain(unsettled.range(..=last)).next()?
        };
        let delivery = Delivery { link: *link, id, role: Role::Sender, settled_by_peer: settled };
        let tag = tag.clone();
        if settled || !matches!(state, Some(DeliveryState::Transactional { .. })) {
            self.remove_unsettled(channel, id);
        }
        if id != last {
            let next = id.wrapping_add(1);
            self.disposition = Some(DispositionCursor { channel, next, last, settled, state: state.clone() });
        }
        Some(Event::Disposition { delivery, tag, settled, state })
    }

    fn remove_unsettled(&mut self, channel: u16, id: u32) {
        if let Some(session) = self.sessions.get_mut(&channel)
            && let Some((link, _)) = session.unsettled.remove(&id)
            && let Some(Endpoint::Sender(sender)) = self.links.get_mut(&link).map(|link| &mut link.endpoint)
        {
            sender.unsettled.remove(&id);
            self.usage.unsettled_count -= 1;
        }
    }
}
