package io.github.gaveltx;

import java.io.IOException;
import java.io.InputStream;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.Base64;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;

/** Reads a directory that {@code gavel certs} has made. */
final class Tls {
  private static final Pattern KEY = Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END");
  /** The key store stays in memory, but its format needs a password. */
  private static final char[] PASSWORD = {'-'};

  private Tls() {}

  static SSLContext load(Path directory) {
    try {
      KeyStore authorities = emptyStore();
      for (Certificate authority : readCertificates(directory.resolve("ca.pem"))) {
        authorities.setCertificateEntry("ca" + authorities.size(), authority);
      }
      TrustManagerFactory trust =
          TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
      trust.init(authorities);
      SSLContext context = SSLContext.getInstance("TLS");
      context.init(readIdentity(directory), trust.getTrustManagers(), null);
      return context;
    } catch (IOException | GeneralSecurityException e) {
      throw new IllegalArgumentException("tls directory " + directory + " cannot be used: " + e, e);
    }
  }

  private static KeyManager[] readIdentity(Path directory)
      throws IOException, GeneralSecurityException {
    if (Files.notExists(directory.resolve("cert.pem"))) {
      return null;
    }
    Certificate[] chain = readCertificates(directory.resolve("cert.pem"));
    Matcher pem = KEY.matcher(Files.readString(directory.resolve("key.pem")));
    if (!pem.find()) {
      throw new IOException("key.pem must be unencrypted PKCS #8; convert it with openssl pkey");
    }
    PrivateKey key = KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm())
        .generatePrivate(new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(pem.group(1))));
    KeyStore store = emptyStore();
    store.setKeyEntry("client", key, PASSWORD, chain);
    KeyManagerFactory keys = KeyManagerFactory.getInstance(KeyManagerFactory.getDefaultAlgorithm());
    keys.init(store, PASSWORD);
    return keys.getKeyManagers();
  }

  private static Certificate[] readCertificates(Path file)
      throws IOException, CertificateException {
    try (InputStream in = Files.newInputStream(file)) {
      Certificate[] all = CertificateFactory.getInstance("X.509").generateCertificates(in)
          .toArray(Certificate[]::new);
      if (all.length == 0) {
        throw new CertificateException(file.getFileName() + " has no certificate");
      }
      return all;
    }
  }

  private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    return store;
  }
}
