/**
 * One transaction over several PostgreSQL databases. Start at {@link io.github.gaveltx.Gavel}.
 *
 * <pre>
 *   program ─▶ Guard ─▶ Branch ─▶ pgjdbc ─▶ PostgreSQL
 *      │                  ▲
 *      └──▶ Transaction ──┴─▶ Enlistment ─▶ Coordinators ─▶ coordinator
 * </pre>
 */
package io.github.gaveltx;
