/**
 * Identifies the caller from the token that a call carries, or from the client's certificate. While authentication is
 * off, this only checks one flag.
 */
import { type AuthView, type Caller, toRpcError } from '@flotilla/store';
import type { CallContext } from '@flotilla/wire';
import type { StateMachine } from '../driver/state-machine.ts';
import type { Passwords } from './passwords.ts';

/** Issues and verifies auth tokens. Implemented by `simple-tokens.ts` and `jwt-tokens.ts`. */
export interface Tokens {
  /** Returns the user of a token, or undefined when the token is not valid. */
  callerOf(token: string): Promise<Caller | undefined>;
  /**
   * A token for a user whose password was found right.
   * @param session.authRevision the auth revision at which the password was checked
   * @throws RpcError when the user is gone, or no token can be issued.
   */
  issue(session: { readonly user: string; readonly authRevision: number }): Promise<string>;
}

export interface AuthenticationOptions {
  readonly machine: Pick<StateMachine, 'store'>;
  readonly tokens: Tokens;
  readonly passwords: Pick<Passwords, 'hash' | 'fits' | 'close'>;
  /** If a client sends no token, the common name of its certificate is its user. */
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

  /** The current view of users and roles. Do not hold it across an await. */
  get state(): AuthView {
    return this.#machine.store.auth;
  }

  /**
   * Returns the caller. Returns undefined synchronously while authentication is disabled. The promise resolves to
   * undefined for a call without credentials.
   * @throws RpcError (as a rejection) `invalid auth token`.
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

  /** Identifies the caller by its certificate. A gateway's certificate does not identify the gateway's callers. */
  #certified(context: CallContext): Caller | undefined {
    if (!this.#clientCertAuth || context.metadata('grpcgateway-accept') !== undefined) return undefined;
    const certificate = context.clientCertificate;
    return certificate && { name: certificate.commonName, authRevision: this.state.revision };
  }
}

/** `token`, or `authorization` with or without the word Bearer. */
function tokenOf(context: CallContext): string | undefined {
  return context.metadata('token') ?? context.metadata('authorization')?.replace(/^Bearer /i, '');
}
