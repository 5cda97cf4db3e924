/**
 * A simulated client of the Election service. It campaigns, leads for a while (it proclaims values and makes writes
 * fenced by its election key), and resigns. Sometimes it is slow and continues after its lease has expired. It also
 * queries and observes the current leader, and compares the responses with the ledger, the simulator's record of
 * everything committed.
 */
import { clampInteger, etcdserverpb, fromId, toId, v3electionpb } from '@flotilla/wire';
import type { KeyState } from '@flotilla/linearizability';
import { fencePrefix } from '../checks/fence-checks.ts';
import { textOfBytes } from '../checks/entry-inputs.ts';
import type { MemberRun } from '../machines/member-run.ts';
import type { Services } from '../machines/services.ts';
import type { Chance } from '../environment/chance.ts';
import { type CallResult, buildCallContext } from './calls.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { headerRevision, txnRequest } from '../checks/requests.ts';
import { decodeResponse } from './streams.ts';

type LeaderKey = v3electionpb.LeaderKey.$Properties;
type LeaderResponse = v3electionpb.LeaderResponse.$Properties;

const electionName = Buffer.from('election');
const prefix = 'election/';
const termSeconds = 1;

export class ElectionClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #name: string;
  #values = 0;

  constructor(shared: ClientContext, chance: Chance, number: number) {
    this.#shared = shared;
    this.#chance = chance;
    this.#name = `e${number}`;
  }

  async run(): Promise<void> {
    await Promise.all([this.#stand(), this.#look(), this.#observe()]);
  }

  async #stand(): Promise<void> {
    const { scheduler, marks } = this.#shared;
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.between(20, 300));
      const lease = await this.#grant();
      const leader = lease !== undefined && (await this.#campaign(lease));
      if (!leader) continue;
      marks.hit('election won');
      for (let i = this.#chance.within(1, 6); i > 0 && !this.#shared.isOver; i--) {
        await sleepSimulated(scheduler, this.#chance.magnitude(1, 800));
        if (this.#chance.happens(0.3)) await this.#proclaim(leader);
        else await this.#write(leader);
      }
      await this.#resign(leader);
    }
  }

  async #grant(): Promise<bigint | undefined> {
    const bytes = etcdserverpb.LeaseGrantRequest.encode({ TTL: termSeconds, ID: fromId(0n) }).finish();
    const result = await this.#call(async ({ lease }) =>
      decodeResponse(
        await lease.LeaseGrant(etcdserverpb.LeaseGrantRequest.decode(bytes), this.#context(bytes)),
        etcdserverpb.LeaseGrantResponse,
      ),
    );
    return result.kind === 'answered' ? toId(result.value.ID) : undefined;
  }

  async #campaign(lease: bigint): Promise<LeaderKey | undefined> {
    const request = v3electionpb.CampaignRequest.create({
      name: electionName,
      lease: fromId(lease),
      value: Buffer.from(this.#value()),
    });
    const result = await this.#call(({ election }) => election.Campaign(request, this.#context()));
    if (result.kind !== 'answered') return undefined;
    return decodeResponse(result.value, v3electionpb.CampaignResponse).leader ?? undefined;
  }

  async #proclaim(leader: LeaderKey): Promise<void> {
    const request = v3electionpb.ProclaimRequest.create({ leader, value: Buffer.from(this.#value()) });
    const result = await this.#call(({ election }) => election.Proclaim(request, this.#context()));
    if (result.kind === 'answered') this.#shared.marks.hit('election proclaimed');
  }

  async #resign(leader: LeaderKey): Promise<void> {
    const request = v3electionpb.ResignRequest.create({ leader });
    const result = await this.#call(({ election }) => election.Resign(request, this.#context()));
    if (result.kind === 'answered') this.#shared.marks.hit('election resigned');
  }

  /**
   * Makes a fenced write, which succeeds only if the election key still has the create revision with which this client
   * won.
   */
  async #write({ key, rev }: LeaderKey): Promise<void> {
    const put = { kind: 'put', key: `${fencePrefix}election`, value: this.#value(), lease: '' } as const;
    const compares = [{ key: textOfBytes(key), target: 'createRevision', equals: clampInteger(rev) } as const];
    const bytes = etcdserverpb.TxnRequest.encode(txnRequest({ compares, success: [put], failure: [] })).finish();
    const result = await this.#call(async ({ kv }) =>
      decodeResponse(
        await kv.Txn(etcdserverpb.TxnRequest.decode(bytes), this.#context(bytes)),
        etcdserverpb.TxnResponse,
      ),
    );
    if (result.kind === 'answered' && result.value.succeeded !== true)
      this.#shared.marks.hit('fence kept a deposed leader out');
  }

  /**
   * Repeatedly queries the election's leader, and checks that the response names the owner of the oldest election key.
   */
  async #look(): Promise<void> {
    const { scheduler } = this.#shared;
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.magnitude(20, 1000));
      const request = v3electionpb.LeaderRequest.create({ name: electionName });
      const revision = this.#shared.knownRevision;
      const result = await this.#call(({ election }) => election.Leader(request, this.#context()));
      if (result.kind !== 'answered') continue;
      const answer = decodeResponse(result.value, v3electionpb.LeaderResponse);
      if (headerRevision(answer.header) < revision) {
        this.#violate(
          `is told who led at revision ${headerRevision(answer.header)}, after revision ${revision} was known`,
        );
      }
      this.#compare(answer, this.#oldestAt(headerRevision(answer.header)), 'is told of');
    }
  }

  /**
   * Observes the election's leaders and their proclamations, and reconnects to a random member whenever the stream
   * ends.
   */
  async #observe(): Promise<void> {
    const { scheduler } = this.#shared;
    const request = v3electionpb.LeaderRequest.create({ name: electionName });
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.between(20, 300));
      const abort = new AbortController();
      const forMs = this.#chance.magnitude(100, 3000);
      await this.#call(async ({ election }, { process }) => {
        process.after(forMs, () => abort.abort());
        let last = { created: 0, modified: 0 };
        const { Observe: observe } = election;
        if (typeof observe !== 'function') throw new Error('observing is a stream of its own');
        for await (const answer of observe(request, { ...this.#context(), signal: abort.signal })) {
          last = this.#observed(decodeResponse(answer, v3electionpb.LeaderResponse), last);
        }
      });
    }
  }

  #observed(
    answer: LeaderResponse,
    last: { readonly created: number; readonly modified: number },
  ): { readonly created: number; readonly modified: number } {
    const created = clampInteger(answer.kv?.create_revision);
    const modified = clampInteger(answer.kv?.mod_revision);
    // The same response may arrive twice: if the watched revision is compacted, the observer reads the leader again.
    // Mod revisions are compared only for the same leader, because a new leader's key can be older than the previous
    // leader's last proclamation.
    if (created < last.created || (created === last.created && modified < last.modified)) {
      this.#violate(
        `observes the leader of ${created} at ${modified} after that of ${last.created} at ${last.modified}`,
      );
    }
    const key = textOfBytes(answer.kv?.key);
    const row = this.#shared.ledger.at(modified)?.keys.get(key);
    this.#compare(answer, row && [key, row], 'observes');
    this.#shared.marks.hit('leader observed');
    return { created, modified };
  }

  #oldestAt(revision: number): readonly [string, KeyState] | undefined {
    const rows = [...(this.#shared.ledger.at(revision)?.keys ?? [])].filter(([key]) => key.startsWith(prefix));
    return rows.sort(([, a], [, b]) => a.createRevision - b.createRevision)[0];
  }

  #compare({ kv }: LeaderResponse, expected: readonly [string, KeyState] | undefined, what: string): void {
    const seen = `${textOfBytes(kv?.key)}=${textOfBytes(kv?.value)}/${clampInteger(kv?.create_revision)}`;
    const [key, row] = expected ?? [];
    const known = row && `${key}=${row.value}/${row.createRevision}`;
    if (seen !== known) this.#violate(`${what} the leader ${seen}, not ${known}`);
  }

  #violate(text: string): void {
    this.#shared.verdict.violate(`${this.#name} ${text}`);
  }

  #value(): string {
    return `${this.#name}.${++this.#values}`;
  }

  #call<T>(invoke: (services: Services, run: MemberRun) => Promise<T> | T): Promise<CallResult<T>> {
    return this.#shared.calls.make(this.#name, this.#chance.pick(this.#shared.machines), invoke);
  }

  #context(bytes: Uint8Array = new Uint8Array(0)): ReturnType<typeof buildCallContext> {
    return buildCallContext(this.#name, bytes, new AbortController().signal);
  }
}
