//! The `basic` properties in a message's content header.

use bytes::{Bytes, BytesMut};

use super::field::{DecodeError, Field, Reader, Writer};
use super::table::FieldTable;

/// Flags that stand for no property.
const UNKNOWN_FLAGS: u16 = 0b11;

macro_rules! properties {
    ($($(#[$doc:meta])* $bit:literal $name:ident: $kind:ty = $read:ident / $write:ident,)*) => {
        /// The properties of a message. Strings have at most 255 bytes, and need not be text: applications
        /// use binary ids.
        #[derive(Clone, Debug, Default, PartialEq)]
        pub struct Properties {
            $($(#[$doc])* pub $name: Option<$kind>,)*
        }

        impl Field for Properties {
            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                let flags: u16 = reader.read()?;
                if flags & UNKNOWN_FLAGS != 0 {
                    return Err(DecodeError::PropertyFlags(flags));
                }
                Ok(Self { $($name: if flags & (1 << $bit) == 0 { None } else { Some(reader.$read()?) },)* })
            }

            fn write(&self, writer: &mut Writer<'_>) {
                writer.write(&($(u16::from(self.$name.is_some()) << $bit)|*));
                $(if let Some(value) = &self.$name {
                    writer.$write(value);
                })*
            }
        }
    };
}

properties! {
    /// Media type of the body.
    15 content_type: Bytes = short_bytes / short_bytes,
    /// Such as `gzip`.
    14 content_encoding: Bytes = short_bytes / short_bytes,
    /// Headers of the application.
    13 headers: FieldTable = read / write,
    /// 1: transient, 2: persistent. Phalanx stores both.
    12 delivery_mode: u8 = read / write,
    /// Counts in queues with `x-max-priority`.
    11 priority: u8 = read / write,
    /// Connects a reply to its request.
    10 correlation_id: Bytes = short_bytes / short_bytes,
    /// Where the reply goes.
    9 reply_to: Bytes = short_bytes / short_bytes,
    /// Time to live: milliseconds as decimal digits.
    8 expiration: Bytes = short_bytes / short_bytes,
    /// An application-defined id of the message.
    7 message_id: Bytes = short_bytes / short_bytes,
    /// Seconds since 1970, for applications.
    6 timestamp: u64 = read / write,
    /// `type`, for applications.
    5 kind: Bytes = short_bytes / short_bytes,
    /// Must be the user who publishes.
    4 user_id: Bytes = short_bytes / short_bytes,
    /// The id of the application that published the message.
    3 app_id: Bytes = short_bytes / short_bytes,
    /// No longer used.
    2 cluster_id: Bytes = short_bytes / short_bytes,
}

impl Properties {
    /// The flags and the values, as in a content header.
    #[must_use]
    pub fn to_bytes(&self) -> Bytes {
        let mut buffer = BytesMut::with_capacity(128);
        Writer::new(&mut buffer).write(self);
        buffer.freeze()
    }

    /// Reads what [`to_bytes`](Self::to_bytes) made.
    ///
    /// # Errors
    /// When the bytes are not exactly one list of properties.
    pub fn decode(bytes: Bytes) -> Result<Self, DecodeError> {
        Reader::new(bytes).read_all()
    }
}
