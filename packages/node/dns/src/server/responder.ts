/**
 * Turns the bytes of a question into those of its answer. Names of the cluster are answered at once. Questions for all other names are
 * forwarded to other servers, and their answers are passed on unchanged.
 */
import { randomInt } from 'node:crypto';
import { type Zone, ttl } from '../cluster/zone.ts';
import { responseCodeBits } from '../protocol/message.ts';
import { type Client, type Protocol, truncatedToFit } from '../protocol/transports.ts';
import type { Forwarder } from '../upstream/forwarder.ts';
import { createAnswerCache } from './answer-cache.ts';

import dnsPacket, { type Answer, type DecodedPacket, type OptAnswer, type Packet, type Question } from 'dns-packet';

export interface Responder {
  /** @returns undefined for a message that gets no answer; a promise where another server must be asked first. */
  respond(message: Buffer, client: Client): Buffer | undefined | Promise<Buffer | undefined>;
}

export const responseCodes = {
  success: 0,
  malformed: 1,
  failed: 2,
  unknownName: 3,
  notImplemented: 4,
  refused: 5,
} as const;
type ResponseCode = (typeof responseCodes)[keyof typeof responseCodes];

const headerBytes = 12;
/** The bit of an answer in the third byte of a message, and those of its operation. */
const answerBit = 0x80;
const operationBits = 0x78;
/** The largest message that we accept over UDP: some networks cut larger ones. */
const ownPayloadBytes = 1232;
/** The extended code for a version of EDNS that is not known: 16, of which the upper bits stand in the record. */
const badVersion = 1;
/** The most aliases that are followed: services can be aliases of each other in a circle. */
const aliasesMax = 8;

/** @param hasSynced tells whether the zone shows the cluster yet */
export function createResponder(zone: Zone, forwarder: Forwarder, hasSynced: () => boolean): Responder {
  const known = { udp: createAnswerCache(() => zone.changes), tcp: createAnswerCache(() => zone.changes) };
  return {
    respond(message, client) {
      const { protocol } = client;
      const before = known[protocol].find(message);
      if (before) return before;
      if (!isQuery(message)) return undefined;
      if ((message.readUInt8(2) & operationBits) !== 0) return bare(message, responseCodes.notImplemented);
      let query: DecodedPacket;
      try {
        query = dnsPacket.decode(message);
      } catch {
        // The client gets only the code for a malformed question.
        return bare(message, responseCodes.malformed);
      }
      const [question, ...more] = query.questions ?? [];
      if (!question || more.length > 0) return bare(message, responseCodes.malformed);
      const edns = query.additionals?.find((record): record is OptAnswer => record.type === 'OPT');
      const maxBytes =
        protocol === 'tcp' ? 65_535 : Math.max(512, Math.min(edns?.udpPayloadSize ?? 0, ownPayloadBytes));
      const reply = (code: ResponseCode, content: Content = {}): Buffer => {
        const flags = dnsPacket.AUTHORITATIVE_ANSWER | dnsPacket.RECURSION_AVAILABLE | recursionOf(query) | code;
        return truncatedToFit(
          { type: 'response', id: query.id, flags, questions: [question], ...withEdns(content, edns) },
          maxBytes,
        );
      };
      const kept = (answer: Buffer): Buffer => {
        known[protocol].keep(message, answer);
        return answer;
      };
      if (edns && edns.ednsVersion > 0) return reply(responseCodes.success, { extendedCode: badVersion });
      if (question.class !== 'IN' && question.class !== 'ANY') return reply(responseCodes.refused);
      const found = zone.find(question);
      // Answer with a failure until the caches are synced: a client caches "unknown name", but retries after a failure.
      if (found.type !== 'elsewhere' && !hasSynced()) return reply(responseCodes.failed);
      switch (found.type) {
        case 'records': {
          const { answers, additionals = [] } = found;
          if (answers.length === 0) return kept(reply(responseCodes.success, { authorities: [zone.authority] }));
          const turning = answers.length > 1;
          const answer = reply(responseCodes.success, { answers: turning ? turned(answers) : answers, additionals });
          return turning ? answer : kept(answer);
        }
        case 'unknown':
          return kept(reply(responseCodes.unknownName, { authorities: [zone.authority] }));
        case 'alias':
          return follow(found.target);
        case 'elsewhere':
          return forwarder.forward(message, client).then((answer) => answer ?? failureFor(message));
      }

      /** Follows an alias to its addresses, because the resolvers of many programs do not ask for the second name. */
      async function follow(first: string): Promise<Buffer> {
        const { name, type } = query.questions?.[0] ?? { name: '', type: 'A' };
        const answers: Answer[] = [{ type: 'CNAME', name, ttl, data: first }];
        if (type === 'CNAME') return reply(responseCodes.success, { answers });
        let target = first;
        let own = zone.find({ name: target, type });
        while (own.type === 'alias' && answers.length < aliasesMax) {
          answers.push({ type: 'CNAME', name: target, ttl, data: own.target });
          target = own.target;
          own = zone.find({ name: target, type });
        }
        if (own.type === 'records') return reply(responseCodes.success, { answers: [...answers, ...own.answers] });
        // The code is that of the last name in the chain (RFC 6604).
        if (own.type === 'unknown') return reply(responseCodes.unknownName, { answers, authorities: [zone.authority] });
        if (own.type !== 'elsewhere') return reply(responseCodes.success, { answers });
        const outside = await lookUp(forwarder, { type, name: target }, client);
        const code = (outside?.flags ?? responseCodes.failed) & responseCodeBits;
        if (code !== responseCodes.success && code !== responseCodes.unknownName) return reply(responseCodes.failed);
        return reply(code, { answers: [...answers, ...(outside?.answers ?? [])] });
      }
    },
  };
}

export function isQuery(message: Buffer): boolean {
  return message.length >= headerBytes && (message.readUInt8(2) & answerBit) === 0;
}

/** SERVFAIL. Resolvers ignore an answer that does not repeat their question, so it is the query with other flags. */
export function failureFor(query: Buffer): Buffer {
  return Buffer.concat([bare(query, responseCodes.failed).subarray(0, 4), query.subarray(4)]);
}

/** Asks over UDP first, because some name servers and networks have no TCP. @returns undefined when nobody answers */
async function lookUp(
  forwarder: Forwarder,
  question: Question,
  { address }: Client,
): Promise<DecodedPacket | undefined> {
  const flags = dnsPacket.RECURSION_DESIRED;
  const asked = dnsPacket.encode({ type: 'query', id: randomInt(65_536), flags, questions: [question] });
  const askBy = async (protocol: Protocol): Promise<DecodedPacket | undefined> => {
    const answer = await forwarder.forward(asked, { protocol, address });
    return answer && dnsPacket.decode(answer);
  };
  const first = await askBy('udp');
  return first?.flag_tc === true ? askBy('tcp') : first;
}

interface Content {
  readonly answers?: readonly Answer[];
  readonly authorities?: readonly Answer[];
  readonly additionals?: readonly Answer[];
  /** The upper bits of the code. */
  readonly extendedCode?: number;
}

function withEdns(
  { answers = [], authorities = [], additionals = [], extendedCode = 0 }: Content,
  edns: OptAnswer | undefined,
): Pick<Packet, 'answers' | 'authorities' | 'additionals'> {
  const own: Answer[] = edns
    ? [
        {
          type: 'OPT',
          name: '.',
          udpPayloadSize: ownPayloadBytes,
          extendedRcode: extendedCode,
          ednsVersion: 0,
          flags: 0,
          flag_do: false,
          options: [],
        },
      ]
    : [];
  return { answers: [...answers], authorities: [...authorities], additionals: [...own, ...additionals] };
}

function recursionOf({ flags = 0 }: DecodedPacket): number {
  return flags & dnsPacket.RECURSION_DESIRED;
}

let turn = 0;

/** The answers in rotated order: many clients use the first address, so it differs each time. */
function turned(answers: readonly Answer[]): readonly Answer[] {
  const start = turn++ % answers.length;
  return [...answers.slice(start), ...answers.slice(0, start)];
}

/** An answer that has only a header, for a question that could not be read. */
function bare(message: Buffer, code: ResponseCode): Buffer {
  const reply = Buffer.alloc(headerBytes);
  message.copy(reply, 0, 0, 4);
  reply.writeUInt8(message.readUInt8(2) | answerBit, 2);
  reply.writeUInt8(code, 3);
  return reply;
}
