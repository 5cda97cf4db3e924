/**
 * The replicated auth state: users, roles, whether authentication is enabled, and the auth revision. Only log entries
 * change it (`apply-auth.ts`).
 *
 * Invariants:
 * - While authentication is enabled, the user root exists and has the role root.
 * - Every change increments the auth revision, except enabling authentication.
 * - A user's roles are sorted, and no user has a deleted role.
 */
import { assert } from '@flotilla/base';
import { authpb } from '@flotilla/wire';
import type { Caller } from '../requests/entry.ts';
import type { StoreErrorCode } from '../requests/errors.ts';
import { toKeyInterval } from '../requests/interval.ts';
import { KeyRanges } from './key-ranges.ts';
import type { Permission } from './permission.ts';

/** The name of the superuser, and also of the role that has every permission. */
export const root = 'root';

export interface User {
  readonly name: string;
  /** The bcrypt hash of the user's password. If it is empty, no password matches. */
  readonly passwordHash: Uint8Array;
  /** True if the user has no password and can authenticate only with a client certificate. */
  readonly noPassword: boolean;
  readonly roles: readonly string[];
}

export interface Role {
  readonly name: string;
  /** The role's permissions, sorted by start key. */
  readonly permissions: readonly Permission[];
}

/** The key or key range of a request, in the request's own wire fields. */
export interface RequestedKeys {
  readonly key?: Uint8Array | null;
  readonly range_end?: Uint8Array | null;
}

/** Callbacks for when auth tokens are issued or invalidated. They run synchronously while the log entry is applied. */
export interface AuthObserver {
  /** Called when a user has authenticated with a password and has been issued `token`. */
  authenticated(session: { readonly user: string; readonly token: string }): void;
  /** Called when all of a user's tokens are invalidated, because the user was deleted or its password changed. */
  invalidated(user: string): void;
  /** Called when authentication is disabled, which invalidates all tokens. */
  disabled(): void;
}

/** A read-only view of users and roles, with permission checks for a caller. A caller that is `undefined` is anonymous. */
export interface AuthView {
  readonly enabled: boolean;
  readonly revision: number;
  user(name: string): User | undefined;
  role(name: string): Role | undefined;
  /** Returns the names of all users, sorted bytewise. */
  userNames(): readonly string[];
  roleNames(): readonly string[];
  /**
   * Returns an error code if the caller may not perform operations that need the root role, and undefined if it may.
   */
  rejectedAdmin(caller: Caller | undefined): StoreErrorCode | undefined;
  /** Returns an error code if the caller lacks the given access to the keys, and undefined if it has access. */
  rejectedKeys(caller: Caller | undefined, keys: RequestedKeys, access: 'read' | 'write'): StoreErrorCode | undefined;
  observe(observer: AuthObserver): () => void;
}

/** The changes to users, roles and auth settings made by one call of `apply`. */
export interface AuthChanges {
  /** The changed users by name. The value is the user's new state, or undefined if the user was deleted. */
  readonly users: ReadonlyMap<string, User | undefined>;
  readonly roles: ReadonlyMap<string, Role | undefined>;
  readonly settings: AuthSettings | undefined;
}

export interface AuthSettings {
  readonly enabled: boolean;
  readonly revision: number;
}

interface Granted {
  readonly read: KeyRanges;
  readonly write: KeyRanges;
}

export class AuthState implements AuthView {
  readonly #users = new Map<string, User>();
  readonly #roles = new Map<string, Role>();
  /** A cache of the key ranges that each user's roles grant, by user name. An item is computed on first use. */
  readonly #granted = new Map<string, Granted>();
  readonly #observers = new Set<AuthObserver>();
  #enabled = false;
  #revision = 1;
  #changedUsers = new Set<string>();
  #changedRoles = new Set<string>();
  #changedSettings = false;

  get enabled(): boolean {
    return this.#enabled;
  }

  get revision(): number {
    return this.#revision;
  }

  user(name: string): User | undefined {
    return this.#users.get(name);
  }

  role(name: string): Role | undefined {
    return this.#roles.get(name);
  }

  userNames(): readonly string[] {
    return sortNames(this.#users.keys());
  }

  roleNames(): readonly string[] {
    return sortNames(this.#roles.keys());
  }

  rejectedAdmin(caller: Caller | undefined): StoreErrorCode | undefined {
    if (!this.#enabled) return undefined;
    if (!caller || caller.name === '') return 'userNameEmpty';
    const user = this.#users.get(caller.name);
    if (!user) return 'userNotFound';
    return user.roles.includes(root) ? undefined : 'permissionDenied';
  }

  rejectedKeys(
    caller: Caller | undefined,
    { key, range_end }: RequestedKeys,
    access: 'read' | 'write',
  ): StoreErrorCode | undefined {
    if (!this.#enabled) return undefined;
    if (!caller || caller.authRevision === 0) return 'userNameEmpty';
    if (caller.authRevision < this.#revision) return 'authRevisionOld';
    const user = this.#users.get(caller.name);
    if (!user) return 'permissionDenied';
    if (user.roles.includes(root)) return undefined;
    return this.#grantedTo(user)[access].covers(toKeyInterval(key, range_end)) ? undefined : 'permissionDenied';
  }

  observe(observer: AuthObserver): () => void {
    this.#observers.add(observer);
    return () => this.#observers.delete(observer);
  }

  putUser(user: User): void {
    this.#users.set(user.name, user);
    this.#changedUsers.add(user.name);
    this.#granted.delete(user.name);
  }

  deleteUser(name: string): void {
    this.#users.delete(name);
    this.#changedUsers.add(name);
    this.#granted.delete(name);
  }

  putRole(role: Role): void {
    this.#roles.set(role.name, role);
    this.#changedRoles.add(role.name);
    this.#granted.clear();
  }

  deleteRole(name: string): void {
    this.#roles.delete(name);
    this.#changedRoles.add(name);
    this.#granted.clear();
  }

  setEnabled(enabled: boolean): void {
    this.#enabled = enabled;
    this.#changedSettings = true;
    if (!enabled) for (const observer of this.#observers) observer.disabled();
  }

  advance(): void {
    this.#revision++;
    this.#changedSettings = true;
  }

  tellAuthenticated(user: string, token: string): void {
    for (const observer of this.#observers) observer.authenticated({ user, token });
  }

  tellInvalidated(user: string): void {
    for (const observer of this.#observers) observer.invalidated(user);
  }

  /** Restores the auth settings that were loaded from disk. */
  restoreSettings({ enabled, revision }: AuthSettings): void {
    assert(revision >= 1, 'the auth revision begins with 1');
    this.#enabled = enabled;
    this.#revision = revision;
  }

  /** Returns the changes since the last call, or undefined when there are none. */
  takeChanges(): AuthChanges | undefined {
    if (!this.#changedSettings && this.#changedUsers.size === 0 && this.#changedRoles.size === 0) return undefined;
    const users = new Map([...this.#changedUsers].map((name) => [name, this.#users.get(name)]));
    const roles = new Map([...this.#changedRoles].map((name) => [name, this.#roles.get(name)]));
    const settings = this.#changedSettings ? { enabled: this.#enabled, revision: this.#revision } : undefined;
    this.#changedUsers.clear();
    this.#changedRoles.clear();
    this.#changedSettings = false;
    return { users, roles, settings };
  }

  #grantedTo(user: User): Granted {
    const known = this.#granted.get(user.name);
    if (known) return known;
    const permissions = user.roles.flatMap((role) => this.#roles.get(role)?.permissions ?? []);
    const { READ, WRITE, READWRITE } = authpb.Permission.Type;
    const rangesOf = (type: authpb.Permission.Type): KeyRanges =>
      new KeyRanges(
        permissions
          .filter((permission) => permission.type === type || permission.type === READWRITE)
          .map(({ key, rangeEnd }) => toKeyInterval(key, rangeEnd)),
      );
    const granted = { read: rangesOf(READ), write: rangesOf(WRITE) };
    this.#granted.set(user.name, granted);
    return granted;
  }
}

/** Returns the names sorted bytewise, which is the order in which etcd lists them. */
export function sortNames(names: Iterable<string>): string[] {
  return [...names].sort((a, b) => Buffer.compare(Buffer.from(a), Buffer.from(b)));
}
