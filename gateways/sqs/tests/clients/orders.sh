#!/usr/bin/env bash
# What examples/sqs does, with the AWS CLI and a FIFO queue: orders.sh QUEUE COUNT
set -euo pipefail
sqs() { aws --endpoint-url "$AWS_ENDPOINT_URL" --output text sqs "$@"; }
url=$(sqs get-queue-url --queue-name "$1")
for ((number = 0; number < $2; number++)); do
  sqs send-message --queue-url "$url" --message-body "customer $number" --message-group-id customer \
    --message-deduplication-id "$number" >/dev/null
  read -r handle body < <(sqs receive-message --queue-url "$url" --wait-time-seconds 20 \
    --query 'Messages[0].[ReceiptHandle,Body]')
  echo "processed $body"
  sqs delete-message --queue-url "$url" --receipt-handle "$handle"
done
