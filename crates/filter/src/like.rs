//! SQL `like` patterns: `%` matches any characters, and `_` exactly one. Matching never backtracks, so its
//! cost is linear in the length of the input.

use std::collections::BTreeMap;

use crate::LIKE_CHARS_MAX;

/// A bit for each character of a segment.
type Positions = [u64; LIKE_CHARS_MAX.div_ceil(64)];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct LikePattern {
    /// The parts of the pattern before, between and after its `%`s.
    segments: Vec<Segment>,
}

/// The literal strings before, between and after a segment's `_`s.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Segment(Vec<String>);

impl LikePattern {
    pub(crate) fn new(pattern: &str, escape: Option<char>) -> Result<Self, &'static str> {
        if pattern.chars().nth(LIKE_CHARS_MAX).is_some() {
            return Err("a pattern of `like` has at most 1024 characters");
        }
        let mut segments = Vec::new();
        let mut texts = Vec::new();
        let mut text = String::new();
        let mut chars = pattern.chars();
        loop {
            match chars.next() {
                Some(c) if Some(c) == escape => {
                    text.push(chars.next().ok_or("a pattern of `like` cannot end with its escape")?);
                }
                Some('_') => texts.push(std::mem::take(&mut text)),
                end @ (Some('%') | None) => {
                    texts.push(std::mem::take(&mut text));
                    texts.shrink_to_fit();
                    segments.push(Segment(std::mem::take(&mut texts)));
                    if end.is_none() {
                        return Ok(Self { segments });
                    }
                }
                Some(c) => text.push(c),
            }
        }
    }

    /// Whether `text` matches the pattern, or `None` if it is not UTF-8.
    pub(crate) fn matches(&self, text: &[u8]) -> Option<bool> {
        let text = std::str::from_utf8(text).ok()?;
        let (first, others) = self.segments.split_first()?;
        let rest = first.strip_start(text);
        let Some((last, middle)) = others.split_last() else { return Some(rest == Some("")) };
        let rest = rest.and_then(|rest| last.strip_end(rest));
        // The leftmost match of a segment leaves most room for the next.
        Some(rest.and_then(|rest| middle.iter().try_fold(rest, |rest, one| one.skip_past(rest))).is_some())
    }
}

impl Segment {
    fn strip_start<'a>(&self, text: &'a str) -> Option<&'a str> {
        let (first, others) = self.0.split_first()?;
        let rest = text.strip_prefix(first)?;
        others.iter().try_fold(rest, |rest, part| rest.strip_prefix(|_| true)?.strip_prefix(part))
    }

    fn strip_end<'a>(&self, text: &'a str) -> Option<&'a str> {
        let (last, others) = self.0.split_last()?;
        let rest = text.strip_suffix(last)?;
        others.iter().try_rfold(rest, |rest, part| rest.strip_suffix(|_| true)?.strip_suffix(part))
    }

    /// The rest of `text` after the segment's first match.
    fn skip_past<'a>(&self, text: &'a str) -> Option<&'a str> {
        // Most patterns do not match, and `contains` is the fastest way to learn that.
        let longest = self.0.iter().max_by_key(|part| part.len()).filter(|part| text.contains(*part))?;
        if self.0.len() == 1 { Some(text.split_once(longest)?.1) } else { self.shift_and(text) }
    }

    /// The shift-and search: bit `n` of the state says that the first `n + 1` characters match up to here.
    fn shift_and<'a>(&self, text: &'a str) -> Option<&'a str> {
        // `None` is `_`.
        let mut positions: BTreeMap<Option<char>, Positions> = BTreeMap::new();
        let mut last = 0;
        let chars = self.0.iter().flat_map(|part| [None].into_iter().chain(part.chars().map(Some)));
        for (at, c) in chars.skip(1).enumerate() {
            positions.entry(c).or_default()[at / 64] |= 1 << (at % 64);
            last = at;
        }
        let wildcards = positions.get(&None)?;
        let mut state = Positions::default();
        let mut rest = text.chars();
        while state[last / 64] & (1 << (last % 64)) == 0 {
            let own = positions.get(&Some(rest.next()?)).unwrap_or(wildcards);
            let mut carry = 1;
            for (at, word) in state[..=last / 64].iter_mut().enumerate() {
                let shifted = (*word << 1) | carry;
                carry = *word >> 63;
                *word = shifted & (own[at] | wildcards[at]);
            }
        }
        Some(rest.as_str())
    }
}
