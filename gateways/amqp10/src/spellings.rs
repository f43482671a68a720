//! The two spellings of a topic string with IBM's properties, such as `topic://apples?brokerVersion=1` (ADR
//! 0102).
//!
//! Below feature level 10 the *whole* text is the topic string, and from then on the *plain* `apples`. Stored
//! subscriptions and open links outlast that step. So a message has one spelling as its routing key and the
//! other in a header, and the subscription of such an address looks for its own in both places.

use std::time::Duration;

use phalanx_client::headers::amqp10::TREE_KEY;
use phalanx_client::limits::PAGE_SIZE;
use phalanx_client::{AccessAction, Client, Error as ClientError, SubscriptionSettings};
use phalanx_gateway::{LookupCache, Retention, edit_subscription};
use phalanx_gateway_amqp10_kit::mq_address::MqAddress;
use phalanx_gateway_amqp10_kit::names::REFRESH_WAIT;
use phalanx_gateway_amqp10_kit::sql::split_options;
use phalanx_gateway_amqp10_kit::topics::{self, ROUTING_KEY, TREE};
use phalanx_levels::Feature;

use crate::overrides::Overrides;
use crate::subscriptions::stored_topic;
use crate::{Error, Scope, nodes};

/// Stored. Begins the filter of a subscription that has several tests for its topic string.
const ALTERNATIVES: &str = "(false or ";
const CACHED_NAMESPACES_MAX: usize = 4_096;
/// How long a gateway assumes that a restore has not replaced the tree of a namespace.
const TREE_AGE_MAX: Duration = Duration::from_secs(1);
/// How long a search holds. Meanwhile only nodes of an earlier release create what it looks for.
const SEARCH_AGE_MAX: Duration = Duration::from_mins(10);

/// The topic string of a publisher whose address has IBM's properties.
pub(crate) struct Spellings {
    whole: String,
    plain: String,
    /// Whether the address means the plain topic string from feature level 10 on.
    means_plain: bool,
}

/// Gives the stored subscriptions of whole spellings their second test. A publisher waits for that before it
/// uses a plain spelling, so no message passes them in between.
pub(crate) struct OlderSubscriptions {
    by_namespace: LookupCache<String, Result<(), Error>>,
    /// Keyed by the uid of the tree.
    searches: LookupCache<u64, Result<(), Error>>,
}

/// The topic string without its properties; `None` unless one of them is IBM's.
pub(crate) fn plain(topic: &str) -> Option<&str> {
    let parts = MqAddress::local(topic);
    Overrides::knows_any(parts.properties).then_some(parts.name)
}

/// Lets the subscription of `topic` also take the messages that have it as their other spelling.
pub(crate) fn take_other_spelling(settings: &mut SubscriptionSettings, topic: &str) {
    if let Ok(Some((_, test))) = topics::split_conditions(topic, TREE_KEY) {
        add_test(settings, topic, &test);
    }
}

/// Lets the subscription of a plain spelling also take the messages of the whole one. Publishers that have no
/// rule for the plain spelling send those: see [`Spellings::choose`].
pub(crate) fn take_whole_spelling(settings: &mut SubscriptionSettings, plain: &str, whole: &str) {
    let test = |variable| Some(topics::split_conditions(whole, variable).ok()??.1);
    if let (Some(is_whole), Some(is_denied)) = (test(ROUTING_KEY), test(TREE_KEY)) {
        add_test(settings, plain, &format!("({is_whole}) and not ({is_denied})"));
    }
}

/// Whether the caller may use only the whole spelling of a topic string, as by a rule from before feature
/// level 10. A denial of the plain spelling holds for both.
pub(crate) fn has_rule_only_for_whole(scope: &Scope, action: AccessAction, whole: &str) -> bool {
    plain(whole).map(topics::rule_name).is_some_and(|plain| {
        let is_denied = scope.denies(action, &plain)
            || (action == AccessAction::Subscribe && scope.denies(AccessAction::Receive, &plain));
        !is_denied
            && !nodes::allows(scope, action, &plain)
            && nodes::allows(scope, action, &topics::rule_name(whole))
    })
}

/// Lets the subscription of a whole spelling also take all messages of the plain one. Returns whether it can.
pub(crate) fn take_plain_spelling(settings: &mut SubscriptionSettings, whole: &str, plain: &str) -> bool {
    let (Ok(conditions), Ok(usual)) =
        (topics::split_conditions(plain, ROUTING_KEY), topics::subscription(plain))
    else {
        return false;
    };
    let (pattern, test) = conditions.unwrap_or_else(|| (usual.pattern, "true".to_owned()));
    let mut wider = settings.clone();
    // Tests that rely on a pattern must keep it.
    let is_possible =
        add_test(&mut wider, whole, &test) && (wider.pattern.is_empty() || wider.pattern == pattern);
    if !is_possible {
        return false;
    }
    // Without IBM's properties it is another topic string, for which the subscriber may lose its permission.
    if self::plain(whole).is_none()
        && let Ok(Some((_, former))) = topics::split_conditions(whole, ROUTING_KEY)
    {
        wider.filter = wider.filter.replacen(&format!(" or ({former})"), "", 1);
    }
    *settings = SubscriptionSettings { pattern, ..wider };
    true
}

/// A subscription's filter for the messages of another topic, which have other routing keys.
pub(crate) fn for_any_topic(condition: &str) -> String {
    match condition.strip_prefix(ALTERNATIVES) {
        Some(rest) => format!("(true or {rest}"),
        None => condition.to_owned(),
    }
}

/// Adds an alternative to the test for `topic`. The selector stays as it was translated, so it keeps its
/// meaning. `false`: the conditions are not those of that topic string, as after an operator's change.
fn add_test(settings: &mut SubscriptionSettings, topic: &str, test: &str) -> bool {
    let (Ok(Some((pattern, own))), Ok(usual)) =
        (topics::split_conditions(topic, ROUTING_KEY), topics::subscription(topic))
    else {
        return false;
    };
    let (options, condition) = split_options(&settings.filter);
    let rest = match condition.strip_prefix(ALTERNATIVES).filter(|_| settings.pattern == pattern) {
        Some(_) if condition.contains(&format!(" or ({test})")) => return true,
        Some(rest) => rest.to_owned(),
        None if settings.pattern != usual.pattern || !condition.contains(&usual.filter) => return false,
        None if condition.is_empty() => format!("({own}))"),
        None if usual.filter.is_empty() => format!("({own})) and ({condition})"),
        None => format!("({own})) and ({})", condition.replacen(&usual.filter, "true", 1)),
    };
    settings.filter = format!("{options}{ALTERNATIVES}({test}) or {rest}");
    settings.pattern = pattern;
    true
}

impl Spellings {
    /// `None`: the topic string `whole` has none of IBM's properties.
    pub(crate) async fn of(scope: &Scope, address: &str, whole: &str) -> Result<Option<Self>, Error> {
        let Some(plain) = plain(whole) else { return Ok(None) };
        let is_native = |topic| scope.state.names.is_native_topic(&scope.namespace, topic);
        // Subscribers that write the scheme are on a native topic of the plain name, where no header leads.
        let may_mean_plain = address.starts_with("topic://")
            || (scope.allows(AccessAction::Send, plain) && is_native(plain).await?);
        let means_plain = may_mean_plain && !is_native(whole).await?;
        Ok(Some(Self { whole: whole.to_owned(), plain: plain.to_owned(), means_plain }))
    }

    /// The topic string for the next message of a link that was attached to `attached`, and the routing key
    /// of its other spelling. A link follows a rise of the level, if its caller has the permission.
    pub(crate) async fn choose(
        &self,
        scope: &Scope,
        attached: &str,
    ) -> Result<(&str, Option<String>), Error> {
        let plain_rule = topics::rule_name(&self.plain);
        let may_use_plain = scope.allows(AccessAction::Send, &plain_rule);
        let follows = self.means_plain && may_use_plain && scope.state.features.has(Feature::MqAddresses);
        if attached != self.plain && !follows {
            // The header must be no way around the rules of the plain topic string. After a denial it repeats
            // the whole spelling, which keeps the message from all subscriptions of the plain one.
            let other = match may_use_plain {
                true => Some(&self.plain),
                false => scope.denies(AccessAction::Send, &plain_rule).then_some(&self.whole),
            };
            return Ok((&self.whole, other.and_then(|other| topics::routing_key(other).ok())));
        }
        scope.state.older_subscriptions.update(scope).await?;
        Ok((&self.plain, topics::routing_key(&self.whole).ok()))
    }
}

impl Default for OlderSubscriptions {
    fn default() -> Self {
        let retention =
            |done: &Result<(), Error>| if done.is_ok() { Retention::Keep } else { Retention::KeepEarlier };
        Self {
            by_namespace: LookupCache::new(CACHED_NAMESPACES_MAX, TREE_AGE_MAX, retention),
            searches: LookupCache::new(CACHED_NAMESPACES_MAX, SEARCH_AGE_MAX, retention),
        }
    }
}

impl OlderSubscriptions {
    async fn update(&self, scope: &Scope) -> Result<(), Error> {
        let read = || Box::pin(self.search_once(scope.own_client()));
        self.by_namespace.get_or_stale(&*scope.namespace, REFRESH_WAIT, read).await
    }

    async fn search_once(&self, client: Client) -> Result<(), Error> {
        let uid = match client.admin().uid_of(TREE).await {
            Err(error) if error.is_queue_missing() => return Ok(()),
            found => found?,
        };
        self.searches.get(&uid, || Box::pin(search(&client))).await
    }
}

async fn search(client: &Client) -> Result<(), Error> {
    let mut token = String::new();
    loop {
        let page = client.admin().standalone_subscriptions_page(Some(TREE), PAGE_SIZE, &token).await?;
        for found in page.items {
            let Some(topic) = stored_topic(&found).filter(|topic| plain(topic).is_some()) else { continue };
            let subscription = &found.subscription;
            let admin = client.admin().only_uid(subscription.uid);
            let edit = edit_subscription(&admin, "", &subscription.name, |settings, annotations| {
                // Its subscriber may just have returned, and given it the plain spelling.
                if *annotations == subscription.annotations {
                    take_other_spelling(settings, &topic);
                }
            });
            match Box::pin(edit).await {
                Err(error) if error.is_queue_missing() => {}
                // One filter without room must not stop all publishers.
                Err(error @ ClientError::Invalid { .. }) => tracing::warn!(
                    subscription = subscription.queue,
                    %error,
                    "a subscription misses the messages of its address: subscribe with a shorter selector"
                ),
                edited => edited?,
            }
        }
        token = page.next_page_token;
        if token.is_empty() {
            return Ok(());
        }
    }
}
