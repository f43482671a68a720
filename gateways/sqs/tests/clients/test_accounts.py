"""The account of a call whose endpoint names none, as with the SNS client of the SDK for Java 2.x."""

import pytest
from botocore.exceptions import ClientError
from phalanx_harness import Cluster, SecuredCluster, wait_until
from sdk import connect, endpoint_of

SHOP = "123456789012"
ORDERS = f"arn:aws:sns:us-east-1:{SHOP}:orders"
GATEWAY = {"gateway": "sqs", "gateway_config": f"accounts = '{SHOP}=shop'"}
JAVA = {"user_agent": "aws-sdk-java/2.59.7"}


def test_a_user_acts_in_the_only_account_in_which_it_has_rules(phalanx):
    with SecuredCluster(phalanx, **GATEWAY) as nodes:
        endpoint = endpoint_of(nodes, 1)
        key = nodes.create_user("seller", [])
        nodes.ask("access", "allow", "user:seller", "manage", "*", "--namespace", "shop")
        assert connect(endpoint, "sns", key, **JAVA).create_topic(Name="orders")["TopicArn"] == ORDERS
        assert connect(endpoint, "sts", key).get_caller_identity()["Account"] == SHOP
        # A topic that a user cannot see is not in its way.
        other = connect(endpoint, "sns", nodes.create_user("other"), **JAVA)
        assert other.create_topic(Name="orders")["TopicArn"].endswith(":000000000000:orders")


def test_the_operator_gives_an_account_to_a_user_of_two_or_to_a_key(phalanx):
    listed = GATEWAY["gateway_config"] + "\ncaller_accounts = '{}=" + SHOP + "'"
    with SecuredCluster(phalanx, gateway="sqs", gateway_config=listed.format("user:both")) as nodes:
        java = connect(endpoint_of(nodes, 1), "sns", nodes.create_user("both"), **JAVA)
        nodes.ask("access", "allow", "user:both", "manage", "*", "--namespace", "shop")
        assert java.create_topic(Name="orders")["TopicArn"] == ORDERS
    with Cluster(phalanx, nodes=(1,), shards=1, gateway="sqs", gateway_config=listed.format("AKIASHOP")) as nodes:
        java = connect(endpoint_of(nodes, 1), "sns", ("AKIASHOP", "test"), **JAVA)
        assert java.create_topic(Name="orders")["TopicArn"] == ORDERS


def test_the_key_names_the_account_and_a_second_topic_loses_no_message(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, **GATEWAY) as nodes:
        endpoint = endpoint_of(nodes, 1)
        connect(f"{endpoint}/{SHOP}", "sns").create_topic(Name="orders")
        java = connect(endpoint, "sns", **JAVA)
        assert java.list_topics()["Topics"] == []
        assert connect(endpoint, "sns", (SHOP, "test"), **JAVA).create_topic(Name="orders")["TopicArn"] == ORDERS
        java.subscribe(TopicArn=ORDERS, Protocol="sqs", Endpoint=f"arn:aws:sqs:us-east-1:{SHOP}:billing")
        second = java.create_topic(Name="orders")["TopicArn"]
        with pytest.raises(ClientError, match=f"namesake in account {SHOP}"):
            java.publish(TopicArn=second, Message="m")
        assert "namesake" in nodes.run("check", "queues").stdout


def test_regions_have_their_own_queues_and_the_log_names_ambiguous_clients(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, **GATEWAY) as nodes:
        endpoint = endpoint_of(nodes, 1)
        clients = [connect(endpoint, "sqs", region_name=region) for region in ("us-east-1", "eu-west-1")]
        for sqs in clients:
            url = sqs.create_queue(QueueName="orders")["QueueUrl"]
            sqs.send_message(QueueUrl=url, MessageBody=sqs.meta.region_name)
        for sqs in clients:
            [message] = sqs.receive_message(QueueUrl=url, MaxNumberOfMessages=10, WaitTimeSeconds=20)["Messages"]
            assert message["Body"] == sqs.meta.region_name
        connect(endpoint, "sns", **JAVA).list_topics()
        warnings = ["a second region uses a name", "acts in the default account"]
        wait_until("the log has both warnings", lambda: all(one in nodes.log(1).read_text() for one in warnings))


def test_the_preview_names_a_queue_of_two_regions_and_it_stays_shared_when_it_is_created_again(phalanx):
    with Cluster(phalanx, nodes=(1,), shards=1, first_level=9, **GATEWAY) as nodes:
        endpoint = endpoint_of(nodes, 1)
        producer, consumer = (connect(endpoint, "sqs", region_name=region) for region in ("us-east-1", "eu-west-1"))
        for sqs, name in [(producer, "both"), (consumer, "both"), (producer, "alone")]:
            sqs.send_message(QueueUrl=sqs.create_queue(QueueName=name)["QueueUrl"], MessageBody="old")
        preview = nodes.ask("cluster", "upgrade", "--dry-run")["objects"]
        assert [note["object"] for note in preview if note["protocol"] == "sqs"] == ["queue both"]
        nodes.raise_level()
        nodes.ask("queue", "delete", "both", "--yes", "--force")
        producer.send_message(QueueUrl=producer.create_queue(QueueName="both")["QueueUrl"], MessageBody="new")
        url = consumer.create_queue(QueueName="both")["QueueUrl"]
        [message] = consumer.receive_message(QueueUrl=url, WaitTimeSeconds=20)["Messages"]
        assert message["Body"] == "new"
