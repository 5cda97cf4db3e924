/** Tokens: what a caller shows instead of its password. There are two kinds, `simple-tokens.ts` and `jwt-tokens.ts`. */
import type { Caller } from '@flotilla/store';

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
