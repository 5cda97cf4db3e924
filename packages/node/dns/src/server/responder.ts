/**
 * Produces the encoded response to an encoded DNS query. Queries for cluster names are answered synchronously. Queries
 * for all other names are forwarded to upstream servers, whose responses are passed on unchanged.
 */
import { randomInt } from 'node:crypto';
import { type Zone, ttl } from '../cluster/zone.ts';
import { responseCodeBits } from '../protocol/message.ts';
import { type Client, type Protocol, truncatedToFit } from '../protocol/transports.ts';
import type { Forwarder } from '../upstream/forwarder.ts';
import { createAnswerCache } from './answer-cache.ts';

import dnsPacket, { type Answer, type DecodedPacket, type OptAnswer, type Packet, type Question } from 'dns-packet';

export interface Responder {
  /**
   * Returns the response to a query, or a promise of it if an upstream server must be queried first. Returns undefined
   * if the message should get no response.
   */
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
/** Masks for the third byte of a DNS header: the QR bit, which marks a response, and the opcode bits. */
const answerBit = 0x80;
const operationBits = 0x78;
/**
 * The largest UDP payload that this server advertises and sends. Some networks do not deliver larger datagrams intact.
 */
const ownPayloadBytes = 1232;
/**
 * The upper bits of the extended response code BADVERS (16, unsupported EDNS version), as they are stored in the OPT
 * record.
 */
const badVersion = 1;
/**
 * The maximum length of a CNAME chain that the server follows. It is needed because ExternalName Services can form a
 * loop.
 */
const aliasesMax = 8;

/**
 * Creates a responder that answers from `zone` and passes queries for other names to `forwarder`.
 * @param hasSynced returns true once the zone's informers have synced
 */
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
        // A query that cannot be decoded gets a FORMERR response that has only a header.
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
      // Respond with SERVFAIL until the informers have synced, because a client would cache NXDOMAIN but retries after
      // SERVFAIL.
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

      /**
       * Follows a CNAME chain and includes the target's records in the response, because many resolvers do not query
       * the target themselves.
       */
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
        // The response code describes the last name in the CNAME chain (RFC 6604).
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

/**
 * Returns a SERVFAIL response. It is a copy of the query with different flags, because resolvers ignore a response that
 * does not repeat their question.
 */
export function failureFor(query: Buffer): Buffer {
  return Buffer.concat([bare(query, responseCodes.failed).subarray(0, 4), query.subarray(4)]);
}

/**
 * Resolves a question through the upstream servers. It tries UDP first, because some name servers and networks do not
 * support DNS over TCP.
 * @returns undefined if no server responds
 */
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
  /** The upper bits of the extended response code, which are sent in the OPT record. */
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

let rotation = 0;

/**
 * Rotates the answers by a different offset on each call, to spread the load, because many clients use only the first
 * address.
 */
function turned(answers: readonly Answer[]): readonly Answer[] {
  const start = rotation++ % answers.length;
  return [...answers.slice(start), ...answers.slice(0, start)];
}

/** Returns a response that has only a header with the given code, for a query that could not be parsed. */
function bare(message: Buffer, code: ResponseCode): Buffer {
  const reply = Buffer.alloc(headerBytes);
  message.copy(reply, 0, 0, 4);
  reply.writeUInt8(message.readUInt8(2) | answerBit, 2);
  reply.writeUInt8(code, 3);
  return reply;
}
