package phalanx.servicebus;

import com.azure.core.credential.TokenCredential;
import java.util.Map;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.boot.builder.SpringApplicationBuilder;
import org.springframework.context.ApplicationContextInitializer;
import org.springframework.context.ConfigurableApplicationContext;
import org.springframework.context.annotation.Bean;
import org.springframework.context.annotation.Configuration;
import org.springframework.context.support.GenericApplicationContext;
import reactor.core.publisher.Mono;

/** A Spring Boot program that Spring Cloud Azure configures from properties. */
@Configuration(proxyBeanMethods = false)
@EnableAutoConfiguration
class SpringProgram {
    static ConfigurableApplicationContext start(Map<String, Object> beans, String... properties) {
        ApplicationContextInitializer<GenericApplicationContext> register =
            context -> beans.forEach((name, bean) -> register(context, name, bean.getClass(), bean));
        return new SpringApplicationBuilder(SpringProgram.class)
            .initializers(register)
            .properties("spring.main.banner-mode=off")
            .properties(properties)
            .run();
    }

    private static <T> void register(
            GenericApplicationContext context, String name, Class<T> type, Object bean) {
        context.registerBean(name, type, () -> type.cast(bean));
    }

    /** Replaces the default, which would look for an identity outside of the test. */
    @Bean
    TokenCredential springCloudAzureDefaultCredential() {
        return _ -> Mono.error(new IllegalStateException("the connection string has the key"));
    }
}
