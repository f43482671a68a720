spring:
  main.banner-mode: "off"
  rabbitmq:
    publisher-confirm-type: correlated
    publisher-returns: true
  cloud:
    function.definition: billing;shipping
    stream:
      bindings:
        billing-in-0: {destination: orders, group: billing, consumer.max-attempts: 1}
        shipping-in-0: {destination: orders, group: shipping, consumer.max-attempts: 1}
      rabbit.bindings:
        orders.producer.use-confirm-header: true
        # By default, the binder publishes a failed message to the dead-letter queue, with the exception.
        billing-in-0.consumer:
          auto-bind-dlq: true
          prefetch: 10
        # Here it rejects the message, and the broker moves it.
        shipping-in-0.consumer:
          auto-bind-dlq: true
          prefetch: 10
          republish-to-dlq: false
          quorum.enabled: true
          dlq-quorum.enabled: true
# Each failed order would print its stack.
logging.level:
  root: warn
  org.springframework.integration.handler.LoggingHandler: "off"
  org.springframework.amqp.listener.ConditionalRejectingErrorHandler: "off"
