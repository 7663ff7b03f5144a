package io.github.gaveltx;

import java.io.IOException;
import java.io.InputStream;
import java.net.Socket;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.attribute.BasicFileAttributes;
import java.security.GeneralSecurityException;
import java.security.KeyFactory;
import java.security.KeyStore;
import java.security.PrivateKey;
import java.security.cert.Certificate;
import java.security.cert.CertificateException;
import java.security.cert.CertificateFactory;
import java.security.cert.X509Certificate;
import java.security.spec.PKCS8EncodedKeySpec;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.function.Supplier;
import java.util.regex.Matcher;
import java.util.regex.Pattern;
import javax.net.ssl.KeyManager;
import javax.net.ssl.KeyManagerFactory;
import javax.net.ssl.SSLContext;
import javax.net.ssl.SSLException;
import javax.net.ssl.SSLParameters;
import javax.net.ssl.SSLSocket;
import javax.net.ssl.TrustManagerFactory;

/** Reads a directory that {@code gavel init certs} has made, and reloads it when a file changes. */
final class Tls implements Supplier<SSLContext> {
  private static final Pattern KEY = Pattern.compile("-----BEGIN PRIVATE KEY-----([^-]+)-----END");
  /** The key store stays in memory, but its format needs a password. */
  private static final char[] PASSWORD = {'-'};

  /** The type of a subject alternative name that is a host name. */
  private static final Integer DNS_NAME = 2;

  /** The limit for each file, in bytes. */
  private static final int MAX_FILE_SIZE = 16 << 20;

  private final Path directory;
  private List<Object> version;
  private List<Object> reportedVersion;
  private SSLContext context;

  /** Throws an IllegalArgumentException if the directory cannot be used. */
  Tls(Path directory) {
    this.directory = directory;
    this.version = readVersion();
    this.context = loadContext(directory);
  }

  /** Returns the same context until a file changes. */
  @Override
  public synchronized SSLContext get() {
    List<Object> current = readVersion();
    if (!current.equals(version)) {
      try {
        context = loadContext(directory);
        version = current;
      } catch (IllegalArgumentException e) {
        // A renewal may have written only some of the files so far.
        if (!current.equals(reportedVersion)) {
          reportedVersion = current;
          Background.LOG.log(
              System.Logger.Level.WARNING, "the previous certificates stay in use", e);
        }
      }
    }
    return context;
  }

  private List<Object> readVersion() {
    List<Object> facts = new ArrayList<>();
    for (String name : List.of("ca.pem", "cert.pem", "key.pem")) {
      try {
        BasicFileAttributes file =
            Files.readAttributes(directory.resolve(name), BasicFileAttributes.class);
        Collections.addAll(facts, file.lastModifiedTime(), file.size(), file.fileKey(),
            Files.isReadable(directory.resolve(name)));
      } catch (IOException e) {
        facts.add(e.getClass()); // If the file is required, load reports the error.
      }
    }
    return facts;
  }

  static SSLContext systemContext() {
    try {
      return SSLContext.getDefault();
    } catch (GeneralSecurityException e) {
      throw new IllegalArgumentException("the system's TLS settings cannot be used: " + e, e);
    }
  }

  /** Starts TLS on a connected socket, and verifies that the certificate names the host. */
  static Socket handshake(SSLContext context, Socket plain, String host, int port)
      throws IOException {
    SSLSocket socket = (SSLSocket) context.getSocketFactory().createSocket(plain, host, port, true);
    // The JDK's check rejects every host name with an underscore.
    boolean hasUnderscore = host.contains("_");
    SSLParameters parameters = socket.getSSLParameters();
    parameters.setEndpointIdentificationAlgorithm(hasUnderscore ? null : "HTTPS");
    // Without ALPN, a gRPC port closes the connection silently.
    parameters.setApplicationProtocols(new String[] {"http/1.1"});
    socket.setSSLParameters(parameters);
    socket.startHandshake();
    if (hasUnderscore) {
      requireName((X509Certificate) socket.getSession().getPeerCertificates()[0], host);
    }
    return socket;
  }

  private static void requireName(X509Certificate certificate, String host) throws SSLException {
    try {
      Collection<List<?>> names = certificate.getSubjectAlternativeNames();
      if (names == null || names.stream().noneMatch(
          name -> DNS_NAME.equals(name.get(0)) && host.equalsIgnoreCase((String) name.get(1)))) {
        throw new CertificateException("the server's certificate does not name " + host);
      }
    } catch (CertificateException e) {
      throw new SSLException(e.getMessage(), e);
    }
  }

  private static SSLContext loadContext(Path directory) {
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
    Matcher pem = KEY.matcher(Files.readString(checkSize(directory.resolve("key.pem"))));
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
    try (InputStream in = Files.newInputStream(checkSize(file))) {
      Certificate[] all = CertificateFactory.getInstance("X.509").generateCertificates(in)
          .toArray(Certificate[]::new);
      if (all.length == 0) {
        throw new CertificateException(file.getFileName() + " has no certificate");
      }
      return all;
    }
  }

  private static Path checkSize(Path file) throws IOException {
    if (Files.size(file) > MAX_FILE_SIZE) {
      throw new IOException(file.getFileName() + " must be at most " + MAX_FILE_SIZE + " bytes");
    }
    return file;
  }

  private static KeyStore emptyStore() throws IOException, GeneralSecurityException {
    KeyStore store = KeyStore.getInstance(KeyStore.getDefaultType());
    store.load(null, null);
    return store;
  }
}
