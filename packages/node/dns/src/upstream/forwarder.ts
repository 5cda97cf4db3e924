/**
 * Resolves names outside the cluster, from the hosts file or else through the upstream servers. Identical queries share
 * one upstream request while it is pending, and its response is then cached.
 */
import { type Clock, type Logger, createBoundedMap, ipFamilyOf } from '@flotilla/base';
import dnsPacket, { type Question } from 'dns-packet';
import { ageAnswer, isSmallEnoughToKeep, lifetimeSeconds, questionKey } from '../protocol/message.ts';
import { type Client, truncatedToFit } from '../protocol/transports.ts';
import { createFailover } from './failover.ts';

export interface Forwarder {
  /**
   * Returns the response to a query for an external name. Returns undefined if no server responds or if the query is
   * malformed.
   */
  forward(question: Buffer, client: Client): Promise<Buffer | undefined>;
}

export interface ForwarderOptions {
  /**
   * Returns the current upstream servers for a lower-case name, in the order in which to try them. `parseNameServer`
   * defines their format.
   */
  readonly servers: (name: string) => readonly string[];
  /** The port for upstream servers whose address has no port. Default: 53. */
  readonly serverPort?: number;
  /**
   * Returns the current static addresses of a lower-case name, or undefined if the query should be forwarded. Default:
   * all queries are forwarded.
   */
  readonly hosts?: (name: string) => readonly string[] | undefined;
  /** The maximum number of pending queries per client. Further queries fail immediately. Default: 200. */
  readonly waitingPerClientMax?: number;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface CachedAnswer {
  readonly answer: Buffer;
  readonly receivedMs: number;
  readonly endsMs: number;
}

const answersMax = 10_000;
/** The maximum number of pending queries across all clients. Further queries fail immediately. */
const waitingMax = 1_000;

export function createForwarder(options: ForwarderOptions): Forwarder {
  const { waitingPerClientMax = 200, clock } = options;
  const ask = createFailover(options);
  const cache = createBoundedMap<string, CachedAnswer>(answersMax);
  const waiting = new Map<string, { readonly client: string; readonly answer: Promise<Buffer | undefined> }>();

  const isBusy = (address: string): boolean =>
    waiting.size >= waitingMax ||
    (waiting.size >= waitingPerClientMax &&
      [...waiting.values()].filter(({ client }) => client === address).length >= waitingPerClientMax);
  const keep = (key: string, answer: Buffer): void => {
    const seconds = lifetimeSeconds(answer);
    if (seconds === 0) return;
    const receivedMs = clock.monotonicMs();
    cache.set(key, { answer, receivedMs, endsMs: receivedMs + seconds * 1000 });
  };

  return {
    async forward(question, { protocol, address }) {
      const asked = questionOf(question);
      if (!asked) return undefined;
      const name = asked.name.toLowerCase();
      const addresses = options.hosts?.(name);
      if (addresses && (asked.type === 'A' || asked.type === 'AAAA')) return hostsAnswer(question, asked, addresses);
      const servers = options.servers(name);
      // The key includes the servers, because a name may resolve differently after the machine has moved to another
      // network.
      const key = `${servers.join()} ${protocol} ${questionKey(question)}`;
      const known = cache.get(key);
      const nowMs = clock.monotonicMs();
      if (known && known.endsMs > nowMs) {
        return ageAnswer(known.answer, { question, seconds: Math.floor((nowMs - known.receivedMs) / 1000) });
      }
      cache.delete(key);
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
    // The decoder throws if the message is malformed.
    return undefined;
  }
}

/**
 * Builds a response from the addresses of a hosts entry. The TTL is 0, so that a change to the hosts file takes effect
 * immediately.
 */
function hostsAnswer(message: Buffer, question: Question, addresses: readonly string[]): Buffer {
  const answers = addresses
    .map((data) => ({ type: ipFamilyOf(data) === 'IPv4' ? 'A' : 'AAAA', name: question.name, ttl: 0, data }) as const)
    .filter(({ type }) => type === question.type);
  const flags = dnsPacket.AUTHORITATIVE_ANSWER | dnsPacket.RECURSION_DESIRED | dnsPacket.RECURSION_AVAILABLE;
  return truncatedToFit({ type: 'response', id: message.readUInt16BE(0), flags, questions: [question], answers }, 512);
}
