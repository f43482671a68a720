package phalanx.harness;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import javax.net.ssl.HttpsURLConnection;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** The certificate of a cluster's CA, in the forms that clients take. */
public record Authority(Path pem) {
    public static final String STORE_PASSWORD = "changeit";

    public SSLContext sslContext() throws IOException, GeneralSecurityException {
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(keyStore());
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    /** Writes a PKCS #12 file with {@link #STORE_PASSWORD}. It is removed with the cluster. */
    public Path trustStore() throws IOException, GeneralSecurityException {
        var file = Files.createTempFile(pem.getParent(), "trust", ".p12");
        try (var output = Files.newOutputStream(file)) {
            keyStore().store(output, STORE_PASSWORD.toCharArray());
        }
        return file;
    }

    /** Makes it the only CA of this JVM, for the clients that are created from now on. */
    public void trustByDefault() throws IOException, GeneralSecurityException {
        System.setProperty("javax.net.ssl.trustStore", trustStore().toString());
        System.setProperty("javax.net.ssl.trustStorePassword", STORE_PASSWORD);
        // The default context reads these properties only once, and an earlier class had another CA.
        SSLContext.setDefault(sslContext());
        // This class keeps the default that it found first. Google's client fetches its tokens with it.
        HttpsURLConnection.setDefaultSSLSocketFactory(SSLContext.getDefault().getSocketFactory());
    }

    private KeyStore keyStore() throws IOException, GeneralSecurityException {
        var store = KeyStore.getInstance("PKCS12");
        store.load(null, null);
        try (var input = Files.newInputStream(pem)) {
            var certificate = CertificateFactory.getInstance("X.509").generateCertificate(input);
            store.setCertificateEntry("ca", certificate);
        }
        return store;
    }
}
