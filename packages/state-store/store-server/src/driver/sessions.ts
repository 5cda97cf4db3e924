/**
 * Holds the simple auth tokens that this member knows. Each token is issued by a log entry, so every member that
 * applied the entry knows the token. Tokens are kept only in memory, and each use restarts the token's TTL.
 *
 * Invariant: the map is ordered by expiry time, because all tokens have the same TTL and a use moves a token to the
 * end.
 */
import type { Clock } from '@flotilla/base';
import type { AuthObserver } from '@flotilla/mvcc';

interface Session {
  readonly user: string;
  readonly endsMs: number;
}

export class Sessions implements AuthObserver {
  readonly #clock: Clock;
  readonly #ttlMs: number;
  readonly #byToken = new Map<string, Session>();

  constructor({ clock, ttlMs }: { readonly clock: Clock; readonly ttlMs: number }) {
    this.#clock = clock;
    this.#ttlMs = ttlMs;
  }

  /** Returns the user of a token, and restarts the token's time to live. */
  use(token: string): string | undefined {
    this.#dropEnded();
    const user = this.#byToken.get(token)?.user;
    if (user !== undefined) this.#begin(token, user);
    return user;
  }

  authenticated({ user, token }: { readonly user: string; readonly token: string }): void {
    this.#dropEnded();
    this.#begin(token, user);
  }

  invalidated(user: string): void {
    for (const [token, session] of this.#byToken) if (session.user === user) this.#byToken.delete(token);
  }

  disabled(): void {
    this.#byToken.clear();
  }

  /**
   * Invalidates all tokens after a snapshot has replaced the state, because the snapshot may include changes that
   * revoked some of them.
   */
  replaced(): void {
    this.#byToken.clear();
  }

  #begin(token: string, user: string): void {
    this.#byToken.delete(token);
    this.#byToken.set(token, { user, endsMs: this.#clock.monotonicMs() + this.#ttlMs });
  }

  #dropEnded(): void {
    const nowMs = this.#clock.monotonicMs();
    for (const [token, { endsMs }] of this.#byToken) {
      if (endsMs > nowMs) return;
      this.#byToken.delete(token);
    }
  }
}
