/** A test harness for a store with users and roles. It applies entries in the form in which members propose them. */
import { authpb, type etcdserverpb } from '@flotilla/wire';
import { type Caller, type Outcome, type Store, type StoreErrorCode, createStore } from '@flotilla/mvcc';
import { type RequestType, applyData, entryData } from './server.ts';

export const { READ, WRITE, READWRITE } = authpb.Permission.Type;

export const bytes = (text: string): Uint8Array => Buffer.from(text, 'latin1');

export interface AuthStore {
  readonly store: Store;
  /** Applies a request on behalf of a caller. Returns `ok`, or the error code if the request is rejected. */
  apply(type: RequestType, request: object, caller?: Caller): StoreErrorCode | 'ok';
  /** Returns the Caller for a user at the current auth revision. */
  as(name: string): Caller;
  /** Grants a permission on a key or key range to an existing role. */
  allow(role: string, type: authpb.Permission.Type, key: string, rangeEnd?: string): StoreErrorCode | 'ok';
  /** Creates the root user and enables authentication. */
  enable(): void;
}

export function authStore(store: Store = createStore()): AuthStore {
  const as = (name: string): Caller => ({ name, authRevision: store.auth.revision });
  const apply: AuthStore['apply'] = (type, request, caller) =>
    outcomeCode(applyData(store, entryData(type, request, caller)));
  const asRoot = (type: RequestType, request: object): StoreErrorCode | 'ok' =>
    apply(type, request, store.auth.enabled ? as('root') : undefined);
  return {
    store,
    apply,
    as,
    allow(role, permType, key, rangeEnd = '') {
      const perm = { permType, key: bytes(key), range_end: bytes(rangeEnd) };
      return asRoot('roleGrantPermission', { name: role, perm });
    },
    enable() {
      for (const [type, request] of [
        ['userAdd', { name: 'root', hashedPassword: 'AAAA' }],
        ['userGrantRole', { user: 'root', role: 'root' }],
        ['authEnable', {}],
      ] as const) {
        asRoot(type, request);
      }
    },
  };
}

/** Adds the named users, and gives each one a new role with the same name as the user. */
export function addUsers({ apply, as, store }: AuthStore, ...names: readonly string[]): void {
  for (const name of names) {
    const caller = store.auth.enabled ? as('root') : undefined;
    apply('userAdd', { name, hashedPassword: 'AAAA' }, caller);
    apply('roleAdd', { name }, caller);
    apply('userGrantRole', { user: name, role: name }, caller);
  }
}

export function outcomeCode(outcome: Outcome<unknown>): StoreErrorCode | 'ok' {
  return outcome.ok ? 'ok' : outcome.error.code;
}

export function read(
  { store }: AuthStore,
  request: etcdserverpb.RangeRequest.$Properties,
  caller?: Caller,
): StoreErrorCode | 'ok' {
  return outcomeCode(store.range(request, caller));
}
