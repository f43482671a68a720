"""pika with confirms on the default exchange: `STOP QUEUE URL...`. After a lost node it takes the next URL."""

import os
import sys

import pika

stop, queue, *urls = sys.argv[1:]
confirmed, received = 0, set()


def on_message(channel, method, _properties, body):
    received.add(int(body))
    print("received", int(body))
    channel.basic_ack(method.delivery_tag)


for url in urls:
    try:
        connection = pika.BlockingConnection(pika.URLParameters(url))
        channel = connection.channel()
        channel.queue_declare(queue, durable=True, arguments={"x-queue-type": "quorum"})
        channel.confirm_delivery()
        channel.basic_qos(prefetch_count=10)
        channel.basic_consume(queue, on_message)
        while not os.path.exists(stop):
            channel.basic_publish("", queue, str(confirmed), pika.BasicProperties(delivery_mode=2), mandatory=True)
            print("confirmed", confirmed)
            confirmed += 1
            connection.sleep(0.005)
        while len(received) < confirmed:
            connection.process_data_events(1)
        connection.close()
        break
    except pika.exceptions.AMQPConnectionError:
        if url == urls[-1]:
            raise
