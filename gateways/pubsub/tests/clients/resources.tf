terraform {
  required_providers {
    google = { source = "registry.terraform.io/hashicorp/google" }
  }
}

variable "endpoint" { type = string }
variable "hook" { type = string }
variable "changed" { type = bool }

provider "google" {
  project                = "default"
  access_token           = "any"
  pubsub_custom_endpoint = var.endpoint
}

resource "google_pubsub_schema" "order" {
  name       = "order"
  type       = "AVRO"
  definition = jsonencode({ type = "record", name = "Order", doc = "v-${var.changed}", fields = [] })
}

resource "google_pubsub_topic" "failed" { name = "failed" }

resource "google_pubsub_topic" "orders" {
  name                       = "orders"
  labels                     = { changed = var.changed }
  message_retention_duration = var.changed ? null : "86600s"
  message_storage_policy { allowed_persistence_regions = ["europe-west3"] }
  schema_settings {
    schema   = google_pubsub_schema.order.id
    encoding = var.changed ? "BINARY" : "JSON"
  }
}

resource "google_pubsub_subscription" "plain" {
  project = "bank"
  name    = "orders"
  topic   = google_pubsub_topic.orders.id
}

resource "google_pubsub_subscription" "billing" {
  name                         = "billing"
  topic                        = google_pubsub_topic.orders.id
  labels                       = { changed = var.changed }
  filter                       = "attributes.region != \"eu\""
  ack_deadline_seconds         = var.changed ? 600 : 20
  message_retention_duration   = var.changed ? null : "1200s"
  retain_acked_messages        = !var.changed
  enable_exactly_once_delivery = var.changed
  enable_message_ordering      = true
  expiration_policy { ttl = var.changed ? "" : "300000.5s" }
  dynamic "retry_policy" {
    for_each = var.changed ? [] : [1]
    content { minimum_backoff = "0.5s" }
  }
  dynamic "dead_letter_policy" {
    for_each = var.changed ? [] : [1]
    content {
      dead_letter_topic     = google_pubsub_topic.failed.id
      max_delivery_attempts = 10
    }
  }
}

resource "google_pubsub_subscription" "hook" {
  name  = "hook"
  topic = google_pubsub_topic.failed.id
  dynamic "push_config" {
    for_each = var.changed ? [] : [1]
    content {
      push_endpoint = var.hook
      attributes    = { x-goog-version = "v1" }
      no_wrapper { write_metadata = true }
    }
  }
}

resource "google_pubsub_topic_iam_member" "publishers" {
  count  = 2
  topic  = google_pubsub_topic.orders.name
  role   = "roles/pubsub.publisher"
  member = "serviceAccount:shop-${count.index}@example.org"
}

resource "google_pubsub_subscription_iam_binding" "subscribers" {
  subscription = google_pubsub_subscription.billing.name
  role         = "roles/pubsub.subscriber"
  members      = ["serviceAccount:billing-${var.changed}@example.org"]
}

resource "google_pubsub_schema_iam_member" "readers" {
  schema = google_pubsub_schema.order.name
  role   = "roles/viewer"
  member = "domain:example.org"
}
