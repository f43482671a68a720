//! All methods of AMQP 0-9-1 and of RabbitMQ's extensions. Fields have the names and the order of the
//! specification: a `String` is a short string, `Bytes` a long one, and a `bool` a bit. The field `type` is
//! called `kind`, because `type` is a Rust keyword.
#![allow(missing_docs, reason = "the specification explains the fields")]

use bytes::Bytes;

use super::field::{DecodeError, Field, Reader, Writer};
use super::routing_key;
use super::table::FieldTable;

/// Names a method. In an error, the default stands for none.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MethodId {
    pub class: u16,
    pub method: u16,
}

/// The function that reads or writes a field: that of its type, or of the module behind `as`.
macro_rules! coder {
    ($function:ident) => {
        Field::$function
    };
    ($function:ident $module:ident) => {
        $module::$function
    };
}

macro_rules! methods {
    ($(
        $class:literal $method:literal $text:literal $name:ident {
            $($field:ident: $kind:ty $(as $module:ident)?),*
        }
    )*) => {
        /// Any method.
        #[derive(Clone, Debug, PartialEq)]
        #[non_exhaustive]
        pub enum Method {
            $($name($name),)*
        }

        $(
            #[doc = concat!("`", $text, "`")]
            #[derive(Clone, Debug, Default, PartialEq)]
            pub struct $name {
                $(pub $field: $kind,)*
            }

            impl $name {
                pub const ID: MethodId = MethodId { class: $class, method: $method };
            }

            impl From<$name> for Method {
                fn from(method: $name) -> Self {
                    Self::$name(method)
                }
            }
        )*

        impl Method {
            /// The numbers of the class and the method.
            #[must_use]
            pub fn id(&self) -> MethodId {
                match self {
                    $(Self::$name(_) => $name::ID,)*
                }
            }

            /// The name in the specification, such as `basic.publish`.
            #[must_use]
            pub fn name(&self) -> &'static str {
                match self {
                    $(Self::$name(_) => $text,)*
                }
            }
        }

        impl Field for Method {
            fn read(reader: &mut Reader) -> Result<Self, DecodeError> {
                match (reader.read()?, reader.read()?) {
                    $(($class, $method) => Ok(Self::$name($name {
                        $($field: coder!(read $($module)?)(reader)?,)*
                    })),)*
                    (class, method) => Err(DecodeError::UnknownMethod { class, method }),
                }
            }

            fn write(&self, writer: &mut Writer<'_>) {
                let id = self.id();
                writer.write(&id.class).write(&id.method);
                match self {
                    $(Self::$name($name { $($field,)* }) => {
                        $(coder!(write $($module)?)($field, writer);)*
                    })*
                }
            }
        }
    };
}

methods! {
    10 10 "connection.start" ConnectionStart {
        version_major: u8, version_minor: u8, server_properties: FieldTable, mechanisms: Bytes, locales: Bytes
    }
    10 11 "connection.start-ok" ConnectionStartOk {
        client_properties: FieldTable, mechanism: String, response: Bytes, locale: String
    }
    10 20 "connection.secure" ConnectionSecure { challenge: Bytes }
    10 21 "connection.secure-ok" ConnectionSecureOk { response: Bytes }
    10 30 "connection.tune" ConnectionTune { channel_max: u16, frame_max: u32, heartbeat: u16 }
    10 31 "connection.tune-ok" ConnectionTuneOk { channel_max: u16, frame_max: u32, heartbeat: u16 }
    10 40 "connection.open" ConnectionOpen { virtual_host: String, capabilities: String, insist: bool }
    10 41 "connection.open-ok" ConnectionOpenOk { known_hosts: String }
    10 50 "connection.close" ConnectionClose {
        reply_code: u16, reply_text: String, class_id: u16, method_id: u16
    }
    10 51 "connection.close-ok" ConnectionCloseOk {}
    10 60 "connection.blocked" ConnectionBlocked { reason: String }
    10 61 "connection.unblocked" ConnectionUnblocked {}
    10 70 "connection.update-secret" ConnectionUpdateSecret { new_secret: Bytes, reason: String }
    10 71 "connection.update-secret-ok" ConnectionUpdateSecretOk {}

    20 10 "channel.open" ChannelOpen { out_of_band: String }
    20 11 "channel.open-ok" ChannelOpenOk { channel_id: Bytes }
    20 20 "channel.flow" ChannelFlow { active: bool }
    20 21 "channel.flow-ok" ChannelFlowOk { active: bool }
    20 40 "channel.close" ChannelClose { reply_code: u16, reply_text: String, class_id: u16, method_id: u16 }
    20 41 "channel.close-ok" ChannelCloseOk {}

    30 10 "access.request" AccessRequest {
        realm: String, exclusive: bool, passive: bool, active: bool, write: bool, read: bool
    }
    30 11 "access.request-ok" AccessRequestOk { ticket: u16 }

    40 10 "exchange.declare" ExchangeDeclare {
        ticket: u16, exchange: String, kind: String, passive: bool, durable: bool, auto_delete: bool,
        internal: bool, no_wait: bool, arguments: FieldTable
    }
    40 11 "exchange.declare-ok" ExchangeDeclareOk {}
    40 20 "exchange.delete" ExchangeDelete { ticket: u16, exchange: String, if_unused: bool, no_wait: bool }
    40 21 "exchange.delete-ok" ExchangeDeleteOk {}
    40 30 "exchange.bind" ExchangeBind {
        ticket: u16, destination: String, source: String, routing_key: String, no_wait: bool,
        arguments: FieldTable
    }
    40 31 "exchange.bind-ok" ExchangeBindOk {}
    40 40 "exchange.unbind" ExchangeUnbind {
        ticket: u16, destination: String, source: String, routing_key: String, no_wait: bool,
        arguments: FieldTable
    }
    40 51 "exchange.unbind-ok" ExchangeUnbindOk {}

    50 10 "queue.declare" QueueDeclare {
        ticket: u16, queue: String, passive: bool, durable: bool, exclusive: bool, auto_delete: bool,
        no_wait: bool, arguments: FieldTable
    }
    50 11 "queue.declare-ok" QueueDeclareOk { queue: String, message_count: u32, consumer_count: u32 }
    50 20 "queue.bind" QueueBind {
        ticket: u16, queue: String, exchange: String, routing_key: String, no_wait: bool,
        arguments: FieldTable
    }
    50 21 "queue.bind-ok" QueueBindOk {}
    50 30 "queue.purge" QueuePurge { ticket: u16, queue: String, no_wait: bool }
    50 31 "queue.purge-ok" QueuePurgeOk { message_count: u32 }
    50 40 "queue.delete" QueueDelete {
        ticket: u16, queue: String, if_unused: bool, if_empty: bool, no_wait: bool
    }
    50 41 "queue.delete-ok" QueueDeleteOk { message_count: u32 }
    50 50 "queue.unbind" QueueUnbind {
        ticket: u16, queue: String, exchange: String, routing_key: String, arguments: FieldTable
    }
    50 51 "queue.unbind-ok" QueueUnbindOk {}

    60 10 "basic.qos" BasicQos { prefetch_size: u32, prefetch_count: u16, global: bool }
    60 11 "basic.qos-ok" BasicQosOk {}
    60 20 "basic.consume" BasicConsume {
        ticket: u16, queue: String, consumer_tag: String, no_local: bool, no_ack: bool, exclusive: bool,
        no_wait: bool, arguments: FieldTable
    }
    60 21 "basic.consume-ok" BasicConsumeOk { consumer_tag: String }
    60 30 "basic.cancel" BasicCancel { consumer_tag: String, no_wait: bool }
    60 31 "basic.cancel-ok" BasicCancelOk { consumer_tag: String }
    60 40 "basic.publish" BasicPublish {
        ticket: u16, exchange: String, routing_key: String as routing_key, mandatory: bool, immediate: bool
    }
    60 50 "basic.return" BasicReturn {
        reply_code: u16, reply_text: String, exchange: String, routing_key: String as routing_key
    }
    60 60 "basic.deliver" BasicDeliver {
        consumer_tag: String, delivery_tag: u64, redelivered: bool, exchange: String,
        routing_key: String as routing_key
    }
    60 70 "basic.get" BasicGet { ticket: u16, queue: String, no_ack: bool }
    60 71 "basic.get-ok" BasicGetOk {
        delivery_tag: u64, redelivered: bool, exchange: String, routing_key: String as routing_key,
        message_count: u32
    }
    60 72 "basic.get-empty" BasicGetEmpty { cluster_id: String }
    60 80 "basic.ack" BasicAck { delivery_tag: u64, multiple: bool }
    60 90 "basic.reject" BasicReject { delivery_tag: u64, requeue: bool }
    60 100 "basic.recover-async" BasicRecoverAsync { requeue: bool }
    60 110 "basic.recover" BasicRecover { requeue: bool }
    60 111 "basic.recover-ok" BasicRecoverOk {}
    60 120 "basic.nack" BasicNack { delivery_tag: u64, multiple: bool, requeue: bool }

    85 10 "confirm.select" ConfirmSelect { no_wait: bool }
    85 11 "confirm.select-ok" ConfirmSelectOk {}

    90 10 "tx.select" TxSelect {}
    90 11 "tx.select-ok" TxSelectOk {}
    90 20 "tx.commit" TxCommit {}
    90 21 "tx.commit-ok" TxCommitOk {}
    90 30 "tx.rollback" TxRollback {}
    90 31 "tx.rollback-ok" TxRollbackOk {}
}
