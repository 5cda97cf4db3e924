/**
 * Identifies the caller of a gRPC call from its auth token or its client certificate. While authentication is disabled,
 * the only cost per call is the check of one flag.
 */
import { type AuthView, type Caller, toRpcError } from '@flotilla/mvcc';
import type { CallContext } from '@flotilla/wire';
import type { StateMachine } from '../driver/state-machine.ts';
import type { Passwords } from './passwords.ts';

/** Issues and verifies auth tokens. Implemented by `simple-tokens.ts` and `jwt-tokens.ts`. */
export interface Tokens {
  /** Returns the user of a token, or undefined when the token is not valid. */
  callerOf(token: string): Promise<Caller | undefined>;
  /**
   * Issues a token for a user whose password has been verified.
   * @param session.authRevision the auth revision at which the password was checked
   * @throws RpcError if the user no longer exists, or no token can be issued.
   */
  issue(session: { readonly user: string; readonly authRevision: number }): Promise<string>;
}

interface AuthenticationOptions {
  readonly machine: Pick<StateMachine, 'store'>;
  readonly tokens: Tokens;
  readonly passwords: Pick<Passwords, 'hash' | 'fits' | 'close'>;
  /** If true, a client that sends no token is authenticated as the user named by the common name of its certificate. */
  readonly clientCertAuth: boolean;
}

export class Authentication {
  readonly tokens: Tokens;
  readonly passwords: Pick<Passwords, 'hash' | 'fits' | 'close'>;
  readonly #machine: Pick<StateMachine, 'store'>;
  readonly #clientCertAuth: boolean;

  constructor({ machine, tokens, passwords, clientCertAuth }: AuthenticationOptions) {
    this.tokens = tokens;
    this.passwords = passwords;
    this.#machine = machine;
    this.#clientCertAuth = clientCertAuth;
  }

  /** The current users and roles. The view can become stale, so read it again after each await. */
  get state(): AuthView {
    return this.#machine.store.auth;
  }

  /**
   * Identifies the user who made a call. Returns undefined synchronously while authentication is disabled. Otherwise
   * returns a promise, which resolves to undefined for a call without credentials.
   * @throws RpcError `invalid auth token` (as a rejection) if the token is not valid.
   */
  callerOf(context: CallContext): Promise<Caller | undefined> | undefined {
    return this.state.enabled ? this.#find(context) : undefined;
  }

  async #find(context: CallContext): Promise<Caller | undefined> {
    const token = tokenOf(context);
    if (token === undefined) return this.#certified(context);
    const caller = await this.tokens.callerOf(token);
    if (!caller && this.state.enabled) throw toRpcError('invalidAuthToken');
    return caller;
  }

  /**
   * Identifies the caller by its client certificate. Returns undefined for a call through a gRPC gateway, because the
   * certificate then belongs to the gateway and not to the caller.
   */
  #certified(context: CallContext): Caller | undefined {
    if (!this.#clientCertAuth || context.metadata('grpcgateway-accept') !== undefined) return undefined;
    const certificate = context.clientCertificate;
    return certificate && { name: certificate.commonName, authRevision: this.state.revision };
  }
}

/**
 * Returns the auth token of a call, from the `token` metadata or else from `authorization`, where the `Bearer` prefix
 * is optional.
 */
function tokenOf(context: CallContext): string | undefined {
  return context.metadata('token') ?? context.metadata('authorization')?.replace(/^Bearer /i, '');
}
