/**
 * Makes {@code @Transactional} span several databases, on Spring Boot 3.5 and 4.
 *
 * <p>Every DataSource bean gets an interceptor. Within a transaction, that of a resource hands out
 * a connection which joins at its first statement. Any other connection refuses statements there.
 * So JdbcTemplate, Hibernate and plain JDBC all pass the client's guard.
 */
package io.github.gaveltx.spring;
