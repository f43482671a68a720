//! Reads the map in a request. The SDKs differ in the widths of numbers, and send null for what is absent.

use std::collections::BTreeSet;
use std::time::{Duration, SystemTime};

use bytes::Bytes;
use phalanx_amqp10_wire::{Map, Value};

use crate::locks::LockToken;
use crate::{Condition, Error, sessions};

/// Most messages, sequence numbers or lock tokens in one request.
const LIST_LENGTH_MAX: usize = 4_096;
/// The start of 9999-12-31. The SDKs round `DateTime.MaxValue` of .NET in different ways.
const END_OF_TIME_MS: i64 = 253_402_214_400_000;

type Argument<T> = Result<Option<T>, Error>;

#[derive(Clone, Copy)]
pub(super) struct Arguments<'a>(pub(super) &'a Map);

impl<'a> Arguments<'a> {
    pub(super) fn of(value: &'a Value) -> Result<Self, Error> {
        let no_map = || Error::argument(format!("The request needs a map, not {}.", value.type_name()));
        value.as_map().map(Self).ok_or_else(no_map)
    }

    pub(super) fn required<T>(self, key: &str, read: fn(Self, &str) -> Argument<T>) -> Result<T, Error> {
        read(self, key)?.ok_or_else(|| Error::argument(format!("The request lacks '{key}'.")))
    }

    pub(super) fn text(self, key: &str) -> Argument<&'a str> {
        self.read(key, "a string", sessions::text_of)
    }

    pub(super) fn flag(self, key: &str) -> Argument<bool> {
        self.read(key, "a boolean", Value::as_bool)
    }

    pub(super) fn integer(self, key: &str) -> Argument<i64> {
        self.read(key, "an integer", Value::as_i64)
    }

    pub(super) fn count(self, key: &str) -> Argument<usize> {
        self.read(key, "0 or more", |value| value.as_u64()?.try_into().ok())
    }

    pub(super) fn binary(self, key: &str) -> Argument<&'a Bytes> {
        self.read(key, "binary", Value::as_binary)
    }

    pub(super) fn map(self, key: &str) -> Argument<&'a Map> {
        self.read(key, "a map", Value::as_map)
    }

    /// The end of time counts as absent.
    pub(super) fn time(self, key: &str) -> Argument<SystemTime> {
        let time_ms = self.read(key, "a timestamp", Value::as_timestamp)?.filter(|ms| *ms < END_OF_TIME_MS);
        // For the cluster, 0 means no time.
        Ok(time_ms.map(|ms| SystemTime::UNIX_EPOCH + Duration::from_millis(ms.max(1).cast_unsigned())))
    }

    pub(super) fn list(self, key: &str) -> Argument<&'a [Value]> {
        let list = self.read(key, "a list or an array", Value::as_list)?;
        if list.is_some_and(|list| list.len() > LIST_LENGTH_MAX) {
            let reason = format!("'{key}' can have at most {LIST_LENGTH_MAX} entries.");
            return Err(Error::new(Condition::ArgumentOutOfRange, reason));
        }
        Ok(list)
    }

    /// Returns the sequence numbers in the order of the request, without duplicates.
    pub(super) fn sequence_numbers(self) -> Result<Vec<u64>, Error> {
        let numbers = self.required("sequence-numbers", Self::list)?.iter().map(Value::as_u64);
        let numbers: Option<Vec<u64>> = numbers.collect();
        let mut numbers = numbers.ok_or_else(|| Error::argument("A sequence number is 0 or more."))?;
        let mut seen = BTreeSet::new();
        numbers.retain(|number| seen.insert(*number));
        Ok(numbers)
    }

    pub(super) fn lock_tokens(self) -> Result<Vec<LockToken>, Error> {
        let token = |value: &Value| value.as_uuid().map(LockToken::from_uuid);
        let tokens: Option<_> = self.required("lock-tokens", Self::list)?.iter().map(token).collect();
        tokens.ok_or_else(|| Error::argument("A lock token is a uuid."))
    }

    fn read<T>(self, key: &str, expected: &str, convert: fn(&'a Value) -> Option<T>) -> Argument<T> {
        let Some(value) = self.0.get(key).filter(|value| !value.is_null()) else { return Ok(None) };
        convert(value).map(Some).ok_or_else(|| Error::argument(format!("'{key}' must be {expected}.")))
    }
}
