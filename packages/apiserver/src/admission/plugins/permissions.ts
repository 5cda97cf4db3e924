/** A question that some plugins ask the authorizer: whether a user may also do something other than the request itself. */
import type { User } from '../../request/user.ts';

export interface Action {
  readonly verb: string;
  readonly group: string;
  readonly resource: string;
  readonly subresource?: string;
  /** Empty for cluster scope. */
  readonly namespace: string;
  readonly name: string;
  /** The path, for an action on a path that is no resource; then all other fields except the verb are empty. */
  readonly path?: string;
}

export type Allows = (user: User, action: Action) => boolean | Promise<boolean>;
