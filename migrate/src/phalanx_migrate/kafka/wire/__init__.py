"""A small client of Kafka's protocol that shares no code with librdkafka.

It sends the requests that librdkafka lacks, and gives the comparison an independent view of both sides.
"""
