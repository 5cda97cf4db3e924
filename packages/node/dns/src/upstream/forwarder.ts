/**
 * Resolves names outside of the cluster: from the hosts file, or else by the upstream servers. Equal questions share one
 * answer, both while it is pending and while it is cached.
 */
import { type Clock, type Logger, ipFamilyOf } from '@flotilla/base';
import dnsPacket, { type Question } from 'dns-packet';
import { ageAnswer, isSmallEnoughToKeep, lifetimeSeconds, questionKey } from '../protocol/message.ts';
import { type Client, truncatedToFit } from '../protocol/transports.ts';
import { createFailover } from './failover.ts';

export interface Forwarder {
  /** Undefined when nobody answers, and for a malformed question. */
  forward(question: Buffer, client: Client): Promise<Buffer | undefined>;
}

export interface ForwarderOptions {
  /** The servers to ask for a lower-case name, in order, as they are now. `parseNameServer` gives their format. */
  readonly servers: (name: string) => readonly string[];
  /** The port of those servers that name none. Default: 53. */
  readonly serverPort?: number;
  /** The addresses of a lower-case name, as they are now; undefined if the name is forwarded. Default: all are. */
  readonly hosts?: (name: string) => readonly string[] | undefined;
  /** Maximum number of pending queries of one client. Further ones fail at once. Default: 200. */
  readonly waitingPerClientMax?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Kept {
  readonly answer: Buffer;
  readonly receivedMs: number;
  readonly endsMs: number;
}

const answersMax = 10_000;
/** Maximum number of pending queries. Further ones fail at once. */
const waitingMax = 1_000;

export function createForwarder(options: ForwarderOptions): Forwarder {
  const { waitingPerClientMax = 200, clock } = options;
  const ask = createFailover(options);
  const kept = new Map<string, Kept>();
  const waiting = new Map<string, { readonly client: string; readonly answer: Promise<Buffer | undefined> }>();

  const isBusy = (address: string): boolean =>
    waiting.size >= waitingMax ||
    (waiting.size >= waitingPerClientMax &&
      [...waiting.values()].filter(({ client }) => client === address).length >= waitingPerClientMax);
  const keep = (key: string, answer: Buffer): void => {
    const seconds = lifetimeSeconds(answer);
    if (seconds === 0) return;
    const [oldest] = kept.keys();
    if (kept.size >= answersMax && oldest !== undefined) kept.delete(oldest);
    const receivedMs = clock.monotonicMs();
    kept.set(key, { answer, receivedMs, endsMs: receivedMs + seconds * 1000 });
  };

  return {
    async forward(question, { protocol, address }) {
      const asked = questionOf(question);
      if (!asked) return undefined;
      const name = asked.name.toLowerCase();
      const addresses = options.hosts?.(name);
      if (addresses && (asked.type === 'A' || asked.type === 'AAAA')) return hostsAnswer(question, asked, addresses);
      const servers = options.servers(name);
      // In another network a name may have another answer.
      const key = `${servers.join()} ${protocol} ${questionKey(question)}`;
      const known = kept.get(key);
      const nowMs = clock.monotonicMs();
      if (known && known.endsMs > nowMs) {
        return ageAnswer(known.answer, { question, seconds: Math.floor((nowMs - known.receivedMs) / 1000) });
      }
      kept.delete(key);
      const shared = waiting.get(key)?.answer;
      if (!shared && isBusy(address)) return undefined;
      const asking = shared ?? ask(question, { servers, protocol });
      if (!shared) waiting.set(key, { client: address, answer: asking });
      try {
        const answer = await asking;
        if (answer && !shared && isSmallEnoughToKeep({ question, answer })) keep(key, answer);
        return answer && ageAnswer(answer, { question, seconds: 0 });
      } finally {
        if (!shared) waiting.delete(key);
      }
    },
  };
}

function questionOf(message: Buffer): Question | undefined {
  try {
    return dnsPacket.decode(message).questions?.[0];
  } catch {
    // The message is malformed.
    return undefined;
  }
}

/** The TTL is 0, so that a change of the file shows at once. */
function hostsAnswer(message: Buffer, question: Question, addresses: readonly string[]): Buffer {
  const answers = addresses
    .map((data) => ({ type: ipFamilyOf(data) === 'IPv4' ? 'A' : 'AAAA', name: question.name, ttl: 0, data }) as const)
    .filter(({ type }) => type === question.type);
  const flags = dnsPacket.AUTHORITATIVE_ANSWER | dnsPacket.RECURSION_DESIRED | dnsPacket.RECURSION_AVAILABLE;
  return truncatedToFit({ type: 'response', id: message.readUInt16BE(0), flags, questions: [question], answers }, 512);
}
