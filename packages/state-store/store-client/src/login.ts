/**
 * Logs in with a user name and a password. Each endpoint has its own token, because a member forgets its simple tokens
 * when it restarts. A token is replaced when the member rejects it, since the client can't know its lifetime.
 */
/* oxlint-disable mechanisms/no-error-text -- in etcd's protocol, an error's text is its code */
import { type Clock, within } from '@flotilla/base';
import { type CallOptions, RpcError, StatusCode } from '@flotilla/wire';
import type { Endpoint } from './endpoints.ts';

export interface Credentials {
  readonly user: string;
  readonly password: string;
}

export interface Login {
  /**
   * Returns `options` with the endpoint's token, and with the time that the login took deducted from the timeout.
   * @throws RpcError with `wasNeverSent`, because the call that needs the token has not started.
   */
  authorize(endpoint: Endpoint, options: CallOptions): Promise<CallOptions>;
  /** Discards the token in `rejected`, unless another call has already replaced it. */
  discard(endpoint: Endpoint, rejected: CallOptions): void;
}

const loginTimeoutMs = 10_000;

const staleTokenText =
  /invalid auth token|revision of auth store is old|revision in header is old|etcdserver: user name is empty/;

/** Returns true if the member refused a call, without executing it, for a reason that a new login may remove. */
export function isStaleToken(error: unknown): boolean {
  return error instanceof Error && staleTokenText.test(error.message);
}

export function createLogin({ user, password }: Credentials, clock: Clock, closed: AbortSignal): Login {
  /** A token is empty if the store has authentication disabled. */
  const tokens = new Map<Endpoint, string>();
  /** Concurrent calls share a login, because each one costs the member a bcrypt hash. */
  const pending = new Map<Endpoint, Promise<string>>();

  async function authenticate(endpoint: Endpoint): Promise<string> {
    const options = { timeoutMs: loginTimeoutMs, signal: closed, metadata: { hasleader: 'true' } };
    const { token } = await endpoint.auth.Authenticate({ name: user, password }, options).catch((error: unknown) => {
      if (!(error instanceof RpcError)) throw error;
      if (error.message === 'etcdserver: authentication is not enabled') return { token: '' };
      throw new RpcError(error.status, error.message, { wasNeverSent: true });
    });
    tokens.set(endpoint, token);
    return token;
  }

  async function logIn(endpoint: Endpoint, { timeoutMs = loginTimeoutMs, signal }: CallOptions): Promise<string> {
    const login = pending.get(endpoint) ?? authenticate(endpoint).finally(() => pending.delete(endpoint));
    pending.set(endpoint, login);
    const token = await within(login, { clock, timeoutMs, signal });
    if (typeof token === 'string') return token;
    const status = signal?.aborted === true ? StatusCode.CANCELLED : StatusCode.DEADLINE_EXCEEDED;
    throw new RpcError(status, 'the login did not finish', { wasNeverSent: true });
  }

  return {
    async authorize(endpoint, options) {
      const startMs = clock.monotonicMs();
      const token = tokens.get(endpoint) ?? (await logIn(endpoint, options));
      const tookMs = Math.floor(clock.monotonicMs() - startMs);
      return {
        ...options,
        ...(options.timeoutMs !== undefined && { timeoutMs: Math.max(1, options.timeoutMs - tookMs) }),
        ...(token !== '' && { metadata: { ...options.metadata, token } }),
      };
    },
    discard(endpoint, rejected) {
      if (tokens.get(endpoint) === (rejected.metadata?.['token'] ?? '')) tokens.delete(endpoint);
    },
  };
}
