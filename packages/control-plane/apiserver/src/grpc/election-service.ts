/**
 * The gRPC service `flotilla.v1.Election`, which implements etcd's election API on the store. Each candidate has a key
 * under the election's prefix, attached to one of the caller's leases, and the oldest candidate is the leader. A second
 * key records that the caller's identity is a candidate, so that its writes can be rejected if they carry no fencing
 * token (see fence.ts).
 */
import { decodeUtf8 } from '@flotilla/base';
import { type EtcdClient, type KeyValue, type RangeResponse, prefixRange } from '@flotilla/store-client';
import {
  type CallContext,
  type Handlers,
  RpcError,
  StatusCode,
  type flotillaElectionService,
  fromId,
  toId,
  clampInteger,
  type v3electionpb,
} from '@flotilla/wire';
import { electionPath, electionsPath } from '../request/attributes.ts';
import { electionIdentity } from '../request/user.ts';
import type { FilteredCalls, NonResourceRequest } from './filtered-calls.ts';
import type { StoreWatch } from '../cache/store-watch.ts';
import type { StandingWatches } from '../registry/standing-watches.ts';
import {
  campaignKey,
  candidateKey,
  electionName,
  electionPrefix,
  lastWinnerKey,
  campaignsPrefix,
} from '../elections/keys.ts';
import { checkOwner, toWireHeader, storeCallLimits, storeCall } from './lease-service.ts';
import { checkValue, maxPerUser, sharedPrefix, tooMany } from '../elections/limits.ts';

interface Candidate {
  readonly identity: string;
  readonly name: string;
  readonly lease: bigint;
  readonly key: string;
}

export interface ElectionOptions {
  readonly client: EtcdClient;
  readonly storeWatch: StoreWatch;
  readonly standing: StandingWatches;
  readonly calls: FilteredCalls;
}

const observing = { verb: 'get', path: electionsPath };

function campaigning(election: Uint8Array | null | undefined): NonResourceRequest {
  return { verb: 'campaign', path: electionPath(decodeUtf8(election)) };
}

export function electionHandlers(options: ElectionOptions): Handlers<typeof flotillaElectionService> {
  const { client, storeWatch, calls } = options;
  return {
    Campaign: (request, context) =>
      calls.unary(context, { ...campaigning(request.name), isLongRunning: true }, async (requester) => {
        const candidate = candidateOf(electionIdentity(requester), request.name, toId(request.lease));
        checkValue(request.value);
        await checkOwner(client, candidate.lease, candidate.identity, context);
        const createRevision = await enter(client, candidate, request.value, context);
        const elected = await awaitElection(options, candidate, createRevision, context);
        if (!elected) {
          // The caller disconnected while waiting. Delete its key, so that an absent candidate cannot become leader.
          await withdraw(client, candidate, createRevision);
          throw new RpcError(StatusCode.CANCELLED, 'context canceled');
        }
        return {
          header: toWireHeader(elected.header),
          previous_rev: elected.previousCreateRevision,
          leader: { name: request.name, key: Buffer.from(candidate.key), rev: createRevision, lease: request.lease },
        };
      }),

    Proclaim: (request, context) =>
      calls.unary(context, campaigning(request.leader?.name), async (requester) => {
        const { candidate, createRevision } = leaderKeyOf(request.leader, electionIdentity(requester));
        checkValue(request.value);
        await checkOwner(client, candidate.lease, candidate.identity, context);
        const { header, succeeded } = await storeCall(() =>
          client.kv.txn(
            {
              compare: [{ key: candidate.key, target: 'createRevision', result: 'equal', operand: createRevision }],
              success: [{ type: 'put', key: candidate.key, value: request.value, lease: candidate.lease }],
            },
            storeCallLimits(context),
          ),
        );
        if (!succeeded) throw new RpcError(StatusCode.UNKNOWN, 'election: not leader');
        return { header: toWireHeader(header) };
      }),

    Leader: (request, context) =>
      calls.unary(context, observing, async () => {
        const found = await storeCall(() => oldest(client, electionName(request.name), context));
        const leader = found.kvs[0];
        if (!leader) throw new RpcError(StatusCode.UNKNOWN, 'election: no leader');
        return { header: toWireHeader(found.header), kv: wireKeyValue(leader) };
      }),

    Observe: (request, context) =>
      calls.stream(context, observing, async function* () {
        const name = electionName(request.name);
        let sentRevision = 0;
        for await (const _ of prefixChanges(storeWatch, electionPrefix(name), context.signal)) {
          const found = await storeCall(() => oldest(client, name, context));
          const leader = found.kvs[0];
          if (!leader || leader.modRevision === sentRevision) continue;
          sentRevision = leader.modRevision;
          yield { header: toWireHeader(found.header), kv: wireKeyValue(leader) };
        }
      }),

    Resign: (request, context) =>
      calls.unary(context, campaigning(request.leader?.name), async (requester) => {
        const { candidate, createRevision } = leaderKeyOf(request.leader, electionIdentity(requester));
        await checkOwner(client, candidate.lease, candidate.identity, context);
        const header = await storeCall(() => withdraw(client, candidate, createRevision));
        return { header: toWireHeader(header) };
      }),
  };
}

function candidateOf(identity: string, nameBytes: Uint8Array, lease: bigint): Candidate {
  const name = electionName(nameBytes);
  return { identity, name, lease, key: candidateKey(name, lease) };
}

/**
 * Validates the leader key in a request, and returns its candidate and create revision.
 * @throws RpcError INVALID_ARGUMENT if the leader key is missing or does not match its election name and lease.
 */
function leaderKeyOf(
  leader: v3electionpb.ILeaderKey | null | undefined,
  identity: string,
): { candidate: Candidate; createRevision: number } {
  if (!leader) throw new RpcError(StatusCode.INVALID_ARGUMENT, '"leader" field must be provided');
  const name = leader.name ?? new Uint8Array();
  const candidate = candidateOf(identity, name, toId(leader.lease));
  if (decodeUtf8(leader.key) !== candidate.key) {
    throw new RpcError(StatusCode.INVALID_ARGUMENT, `flotilla: the leader's key must be ${candidate.key}`);
  }
  return { candidate, createRevision: clampInteger(leader.rev) };
}

/**
 * Creates the candidate's key, or reuses it if an earlier call created it.
 * @returns the key's create revision.
 * @throws RpcError RESOURCE_EXHAUSTED if the identity has too many candidacies.
 */
async function enter(
  client: EtcdClient,
  candidate: Candidate,
  value: Uint8Array,
  context: CallContext,
): Promise<number> {
  const { key, lease, identity, name } = candidate;
  // This transaction ignores the caller's cancellation. Otherwise a candidacy that exceeds the per-user limit could be
  // created and never withdrawn.
  const { header, succeeded, responses } = await storeCall(() =>
    client.kv.txn({
      compare: [{ key, target: 'createRevision', result: 'equal', operand: 0 }],
      success: [
        { type: 'range', ...prefixRange(sharedPrefix(identity, campaignsPrefix)), countOnly: true },
        { type: 'put', key, value, lease },
        { type: 'put', key: campaignKey(identity, name, lease), lease },
      ],
      failure: [{ type: 'range', key }],
    }),
  );
  if (succeeded && responses[0]?.type === 'range' && responses[0].count >= maxPerUser) {
    await storeCall(() => withdraw(client, candidate, header.revision));
    throw tooMany('candidacies', identity);
  }
  if (succeeded) return header.revision;
  const existing = responses[0]?.type === 'range' ? responses[0].kvs[0] : undefined;
  if (!existing) throw new RpcError(StatusCode.UNAVAILABLE, 'flotilla: the candidacy ended meanwhile; campaign again');
  if (!Buffer.from(existing.value).equals(value))
    await storeCall(() => client.kv.put({ key, value, lease }, storeCallLimits(context)));
  return existing.createRevision;
}

interface Victory {
  readonly header: RangeResponse['header'];
  /** The create revision of the previous winner's key, or 0. */
  readonly previousCreateRevision: number;
}

/** Waits until the candidate is the oldest one. Returns undefined if the caller disconnected first. */
async function awaitElection(
  { client, storeWatch, standing }: ElectionOptions,
  candidate: Candidate,
  createRevision: number,
  context: CallContext,
): Promise<Victory | undefined> {
  const { identity, name, key } = candidate;
  for await (const _ of prefixChanges(storeWatch, electionPrefix(name), context.signal)) {
    const found = await storeCall(() =>
      client.kv.range({ ...prefixRange(electionPrefix(name)), sortTarget: 'create', sortOrder: 'ascend' }),
    );
    const own = found.kvs.find((kv) => Buffer.from(kv.key).toString() === key);
    if (own?.createRevision !== createRevision) throw sessionExpired();
    if (found.kvs[0] !== own) continue;
    const sendBookmarks = async (): Promise<void> => {
      if (await storeWatch.reached(found.header.revision, context.signal)) await standing.bookmark(identity);
    };
    const [previousCreateRevision] = await Promise.all([
      recordWinner(client, candidate, createRevision),
      sendBookmarks(),
    ]);
    return context.signal.aborted ? undefined : { header: found.header, previousCreateRevision };
  }
  return undefined;
}

/**
 * Records the oldest candidate as the election's winner, which makes its fencing token (the proof of leadership that it
 * sends with each write) valid. No token is valid without this record, so every leader that was able to write has been
 * recorded.
 * @returns the create revision of the previous winner's key, or 0 if there is none.
 */
async function recordWinner(client: EtcdClient, { name, key }: Candidate, createRevision: number): Promise<number> {
  const record = lastWinnerKey(name);
  const { succeeded, responses } = await storeCall(() =>
    client.kv.txn({
      compare: [{ key, target: 'createRevision', result: 'equal', operand: createRevision }],
      success: [
        { type: 'range', key: record },
        { type: 'put', key: record, value: String(createRevision) },
      ],
    }),
  );
  if (!succeeded) throw sessionExpired();
  const previous = responses[0]?.type === 'range' ? responses[0].kvs[0] : undefined;
  return previous ? Number(Buffer.from(previous.value).toString()) : 0;
}

function sessionExpired(): RpcError {
  return new RpcError(StatusCode.FAILED_PRECONDITION, 'election: session expired');
}

async function withdraw(
  client: EtcdClient,
  { key, identity, name, lease }: Candidate,
  createRevision: number,
): Promise<RangeResponse['header']> {
  const { header } = await client.kv.txn({
    compare: [{ key, target: 'createRevision', result: 'equal', operand: createRevision }],
    success: [
      { type: 'deleteRange', key },
      { type: 'deleteRange', key: campaignKey(identity, name, lease) },
    ],
  });
  return header;
}

function oldest(client: EtcdClient, name: string, context: CallContext): Promise<RangeResponse> {
  return client.kv.range(
    { ...prefixRange(electionPrefix(name)), sortTarget: 'create', sortOrder: 'ascend', limit: 1 },
    storeCallLimits(context),
  );
}

function wireKeyValue(kv: KeyValue): NonNullable<v3electionpb.ILeaderResponse['kv']> {
  return {
    key: kv.key,
    value: kv.value,
    create_revision: kv.createRevision,
    mod_revision: kv.modRevision,
    version: kv.version,
    lease: fromId(kv.lease),
  };
}

/**
 * Yields immediately, and again whenever a key under the prefix has changed since the last yield, until the signal is
 * aborted. A caller that reads the store after each yield misses no change, because the subscription starts before the
 * first read.
 */
async function* prefixChanges(storeWatch: StoreWatch, prefix: string, signal: AbortSignal): AsyncGenerator<void, void> {
  let changed = true;
  let wake: () => void = () => undefined;
  const mark = (): void => {
    changed = true;
    wake();
  };
  const unsubscribe = storeWatch.subscribe(prefix, { onChanges: mark, onLost: mark });
  const abort = (): void => wake();
  signal.addEventListener('abort', abort, { once: true });
  try {
    while (!signal.aborted) {
      if (changed) {
        changed = false;
        yield;
        continue;
      }
      await new Promise<void>((resolve) => {
        wake = resolve;
      });
    }
  } finally {
    unsubscribe();
    signal.removeEventListener('abort', abort);
  }
}
