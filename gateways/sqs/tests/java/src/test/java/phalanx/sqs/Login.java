package phalanx.sqs;

import com.amazon.sqs.javamessaging.ProviderConfiguration;
import com.amazon.sqs.javamessaging.SQSConnectionFactory;
import com.amazonaws.auth.AWSStaticCredentialsProvider;
import com.amazonaws.auth.BasicAWSCredentials;
import com.amazonaws.client.builder.AwsClientBuilder.EndpointConfiguration;
import com.amazonaws.services.sns.AmazonSNS;
import com.amazonaws.services.sns.AmazonSNSClientBuilder;
import com.amazonaws.services.sqs.AmazonSQS;
import com.amazonaws.services.sqs.AmazonSQSClientBuilder;
import jakarta.jms.Connection;
import jakarta.jms.JMSException;
import java.net.URI;
import phalanx.harness.Cluster;
import software.amazon.awssdk.auth.credentials.AwsBasicCredentials;
import software.amazon.awssdk.auth.credentials.StaticCredentialsProvider;
import software.amazon.awssdk.regions.Region;
import software.amazon.awssdk.services.sns.SnsClient;
import software.amazon.awssdk.services.sqs.SqsClient;

/** An endpoint and an access key. Its clients look for no other address or credentials. */
record Login(String endpoint, String keyId, String secret) {
    /** Attempts of one call. The default of three can end before a slow machine has elected a leader. */
    static final int ATTEMPTS = 20;

    static {
        System.setProperty("aws.maxAttempts", Integer.toString(ATTEMPTS));
        System.setProperty("com.amazonaws.sdk.maxAttempts", Integer.toString(ATTEMPTS));
        System.setProperty("aws.disableEc2Metadata", "true");
        System.setProperty("com.amazonaws.sdk.disableEc2Metadata", "true");
        System.setProperty("aws.java.v1.disableDeprecationAnnouncement", "true");
    }

    Login(String address, Cluster.User user) {
        this("http://" + address, user.keyId(), user.keySecret());
    }

    SqsClient sqs() {
        var sqs = SqsClient.builder()
            .endpointOverride(URI.create(endpoint))
            .region(Region.US_EAST_1)
            .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create(keyId, secret)))
            .build();
        return sqs;
    }

    SnsClient sns() {
        return SnsClient.builder()
            .endpointOverride(URI.create(endpoint))
            .region(Region.US_EAST_1)
            .credentialsProvider(StaticCredentialsProvider.create(AwsBasicCredentials.create(keyId, secret)))
            .build();
    }

    AmazonSQS sqsOfVersion1() {
        var sqs = AmazonSQSClientBuilder.standard()
            .withEndpointConfiguration(new EndpointConfiguration(endpoint, "us-east-1"))
            .withCredentials(new AWSStaticCredentialsProvider(new BasicAWSCredentials(keyId, secret)))
            .build();
        return sqs;
    }

    AmazonSNS snsOfVersion1() {
        return AmazonSNSClientBuilder.standard()
            .withEndpointConfiguration(new EndpointConfiguration(endpoint, "us-east-1"))
            .withCredentials(new AWSStaticCredentialsProvider(new BasicAWSCredentials(keyId, secret)))
            .build();
    }

    Connection jms() throws JMSException {
        var sqs = sqs();
        var factory = new SQSConnectionFactory(new ProviderConfiguration(), sqs);
        return factory.createConnection();
    }
}
