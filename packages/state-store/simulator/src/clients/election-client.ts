/**
 * A simulated client of the Election service. It campaigns, leads for a while (it proclaims values and makes writes
 * fenced by its election key), and resigns. Sometimes it is slow and continues after its lease has expired. It also
 * queries and observes the current leader, and compares the responses with the ledger, the simulator's record of
 * everything committed.
 */
import { clampInteger, fromId, v3electionpb } from '@flotilla/wire';
import type { KeyState } from '@flotilla/linearizability';
import { textOfBytes } from '../checks/entry-inputs.ts';
import type { Chance } from '../environment/chance.ts';
import { type ClientContext, sleepSimulated } from './client-context.ts';
import { type Contender, createContender } from './contender.ts';
import { headerRevision } from '../checks/requests.ts';
import { decodeResponse } from './streams.ts';

type LeaderKey = v3electionpb.LeaderKey.$Properties;
type LeaderResponse = v3electionpb.LeaderResponse.$Properties;

const electionName = Buffer.from('election');
const prefix = 'election/';

export class ElectionClient {
  readonly #shared: ClientContext;
  readonly #chance: Chance;
  readonly #own: Contender;

  constructor(shared: ClientContext, chance: Chance, number: number) {
    this.#shared = shared;
    this.#chance = chance;
    this.#own = createContender(shared, chance, `e${number}`);
  }

  async run(): Promise<void> {
    await Promise.all([this.#stand(), this.#look(), this.#observe()]);
  }

  async #stand(): Promise<void> {
    const { scheduler, marks } = this.#shared;
    while (!this.#shared.isOver) {
      await sleepSimulated(scheduler, this.#chance.between(20, 300));
      const lease = await this.#own.grant();
      const leader = lease !== undefined && (await this.#campaign(lease));
      if (!leader) continue;
      marks.hit('election won');
      for (let i = this.#chance.within(1, 6); i > 0 && !this.#shared.isOver; i--) {
        await sleepSimulated(scheduler, this.#chance.magnitude(1, 800));
        if (this.#chance.happens(0.3)) await this.#proclaim(leader);
        else await this.#own.writeFenced('election', textOfBytes(leader.key), clampInteger(leader.rev));
      }
      await this.#resign(leader);
    }
  }

  async #campaign(lease: bigint): Promise<LeaderKey | undefined> {
    const request = v3electionpb.CampaignRequest.create({
      name: electionName,
      lease: fromId(lease),
      value: Buffer.from(this.#own.nextValue()),
    });
    const result = await this.#own.call(({ election }) => election.Campaign(request, this.#own.context()));
    if (result.kind !== 'answered') return undefined;
    return decodeResponse(result.value, v3electionpb.CampaignResponse).leader ?? undefined;
  }

  async #proclaim(leader: LeaderKey): Promise<void> {
    const request = v3electionpb.ProclaimRequest.create({ leader, value: Buffer.from(this.#own.nextValue()) });
    const result = await this.#own.call(({ election }) => election.Proclaim(request, this.#own.context()));
    if (result.kind === 'answered') this.#shared.marks.hit('election proclaimed');
  }

  async #resign(leader: LeaderKey): Promise<void> {
    const request = v3electionpb.ResignRequest.create({ leader });
    const result = await this.#own.call(({ election }) => election.Resign(request, this.#own.context()));
    if (result.kind === 'answered') this.#shared.marks.hit('election resigned');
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
      const result = await this.#own.call(({ election }) => election.Leader(request, this.#own.context()));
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
      await this.#own.call(async ({ election }, { process }) => {
        process.after(forMs, () => abort.abort());
        let last = { created: 0, modified: 0 };
        const { Observe: observe } = election;
        if (typeof observe !== 'function') throw new Error('observing is a stream of its own');
        for await (const answer of observe(request, { ...this.#own.context(), signal: abort.signal })) {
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
    this.#shared.verdict.violate(`${this.#own.name} ${text}`);
  }
}
