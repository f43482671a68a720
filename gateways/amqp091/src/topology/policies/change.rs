//! What a change of policies does to the settings of a queue. It writes only those whose keys have changed,
//! because operators and other gateways set the rest. Pure.

use std::time::Duration;

use phalanx_client::{Extended, QueueSettings};

use crate::topology::arguments::Arguments;
use crate::topology::queues::{DeclaredQueue, LengthLimits, OLDER_EXPIRES_MIN, release_share};

/// Takes `settings` from the policies of `before` to those of `after`.
pub(super) fn follow_policies(
    limits: &LengthLimits,
    name: &str,
    [before, after]: [&DeclaredQueue; 2],
    settings: &mut Extended<QueueSettings>,
) {
    limits.note(settings);
    let bare = DeclaredQueue { policy: Arguments::new(), ..after.clone() };
    let [bare, old, new] = [&bare, before, after].map(|declared| {
        let mut implied = Extended::from(declared.settings(name));
        limits.count_only_ready(&mut implied);
        limits.round_expiry(&mut implied);
        // To the cluster, a time to live of 0 would be none.
        implied.ttl = implied.ttl.map(|ttl| ttl.max(Duration::from_millis(1)));
        implied
    });
    let changes = |key| before.limit(key) != after.limit(key) || old.overflow != new.overflow;
    if changes("max-length") {
        settings.extra.ready_max_zero = false;
    }
    if changes("max-length-bytes") {
        settings.extra.ready_bytes_max_zero = false;
        release_share(settings);
    }
    // An older gateway has rounded the policy's time up, which must not look like the choice of an operator.
    if settings.expires == old.expires.map(|expires| expires.max(OLDER_EXPIRES_MIN))
        && old.expires != new.expires
    {
        settings.expires = old.expires;
    }
    let former_target = settings.dead_letter.clone();
    macro_rules! follow {
        ($($part:ident.$field:ident),+) => {$(
            follow(&mut settings.$part.$field, [&bare, &old, &new].map(|one| &one.$part.$field));
        )+};
    }
    follow!(base.ttl, base.expires, base.max_deliveries, base.dead_letter, base.overflow);
    follow!(base.length_max, base.bytes_max, base.body_bytes_max, extra.ready_max, extra.ready_bytes_max);
    if settings.dead_letter != former_target {
        // These reasons were chosen for the former target.
        settings.dead_letter_on.clear();
    }
}

/// A policy replaces any value. But one that no longer sets a key takes back only its own value.
fn follow<T: Clone + PartialEq>(current: &mut T, [bare, old, new]: [&T; 3]) {
    if old != new && (current == old || new != bare) {
        current.clone_from(new);
    }
}
