/**
 * Jakarta Transactions on gavel's client. Start with {@link io.github.gaveltx.jta.GavelJta}.
 *
 * <p>This package binds transactions to threads and enlists connections, also for the Spring Boot
 * starter. The process has no transaction log: the coordinator decides and recovers.
 */
package io.github.gaveltx.jta;
