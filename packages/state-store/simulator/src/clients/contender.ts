/** The calls that the clients of locks and of elections have in common. Each call goes to a random member. */
import { etcdserverpb, fromId, toId } from '@flotilla/wire';
import { fencePrefix } from '../checks/fence-checks.ts';
import { txnRequest } from '../checks/requests.ts';
import type { Chance } from '../environment/chance.ts';
import type { MemberRun } from '../machines/member-run.ts';
import type { Services } from '../machines/services.ts';
import { buildCallContext } from './calls.ts';
import type { ClientContext } from './client-context.ts';
import { decodeResponse } from './streams.ts';

export type Contender = ReturnType<typeof createContender>;

export function createContender(shared: ClientContext, chance: Chance, name: string) {
  let values = 0;
  const nextValue = (): string => `${name}.${++values}`;
  const context = (bytes: Uint8Array = new Uint8Array(0)) =>
    buildCallContext(name, bytes, new AbortController().signal);
  const call = <T>(invoke: (services: Services, run: MemberRun) => Promise<T> | T) =>
    shared.calls.make(name, chance.pick(shared.machines), invoke);

  /** Grants a lease of one second. */
  async function grant(): Promise<bigint | undefined> {
    const { LeaseGrantRequest: request, LeaseGrantResponse: response } = etcdserverpb;
    const bytes = request.encode({ TTL: 1, ID: fromId(0n) }).finish();
    const result = await call(async ({ lease }) =>
      decodeResponse(await lease.LeaseGrant(request.decode(bytes), context(bytes)), response),
    );
    return result.kind === 'answered' ? toId(result.value.ID) : undefined;
  }

  /** Makes a write that succeeds only if `key` still has the create revision `token`. */
  async function writeFenced(kind: 'lock' | 'election', key: string, token: number): Promise<void> {
    const { TxnRequest: request, TxnResponse: response } = etcdserverpb;
    const put = { kind: 'put', key: fencePrefix + kind, value: nextValue(), lease: '' } as const;
    const compares = [{ key, target: 'createRevision', equals: token } as const];
    const bytes = request.encode(txnRequest({ compares, success: [put], failure: [] })).finish();
    const result = await call(async ({ kv }) =>
      decodeResponse(await kv.Txn(request.decode(bytes), context(bytes)), response),
    );
    if (result.kind === 'answered' && result.value.succeeded !== true)
      shared.marks.hit(kind === 'lock' ? 'fence kept a late holder out' : 'fence kept a deposed leader out');
  }

  return { name, nextValue, context, call, grant, writeFenced };
}
