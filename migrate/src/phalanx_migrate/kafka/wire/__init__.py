"""A small client of Kafka's protocol that shares no code with librdkafka.

It sends the requests that librdkafka lacks, and is the comparison's own view of both sides.
"""
