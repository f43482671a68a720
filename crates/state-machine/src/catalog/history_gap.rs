//! The catalog's share of [going back in time](crate::history_gap).

use bytes::Bytes;
use prost::Message as _;

use super::Catalog;
use super::records::RecordRow;
use super::rows::{HeaderRow, RowId};
use crate::history_gap::HistoryGap;

impl Catalog {
    /// The history that the cluster lost in its last restore or promotion, from feature level 11 on.
    #[must_use]
    pub fn history_gap(&self) -> Option<HistoryGap> {
        self.history_gap
    }

    /// [`Self::history_gap`] of a backup, if this row of its catalog is the header.
    #[must_use]
    pub fn history_gap_in(key: &[u8], value: &Bytes) -> Option<HistoryGap> {
        RowId::parse(key).filter(|id| *id == RowId::Header)?;
        HeaderRow::decode(value.clone()).ok()?.history_gap
    }

    /// Notes a gap for the queues that are created next, and adds `records` with versions behind it.
    /// `versions_through` is the last version that the lost history is assumed to have given below feature
    /// level 11.
    pub(super) fn skip_gap(
        &mut self,
        gap: Option<HistoryGap>,
        records: Vec<RecordRow>,
        versions_through: u64,
    ) {
        if gap.is_some() {
            self.replace_header(&HeaderRow { history_gap: gap, ..self.header() });
        }
        let skipped = gap.map_or(0, HistoryGap::record_versions);
        self.add_restored_records(records, versions_through.saturating_add(skipped));
    }
}
