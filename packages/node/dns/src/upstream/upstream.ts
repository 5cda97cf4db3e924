/** Sends one query to one upstream name server. */
import { randomInt } from 'node:crypto';
import { createSocket } from 'node:dgram';
import { dialTcp } from '@flotilla/base';
import { findRecordTtls, questionText, responseCodeBits } from '../protocol/message.ts';
import { type Protocol, readMessages, withLength } from '../protocol/transports.ts';

export interface ServerPlace {
  readonly host: string;
  readonly port: number;
  readonly protocol: Protocol;
}

const refused = 5;
const failed = 2;

/**
 * Sends a query to one upstream server. Returns undefined if the server fails, or does not respond before the signal is
 * aborted. The query is sent with a random ID from a new source port, so an attacker must guess both to spoof a
 * response.
 */
export async function askServer(
  question: Buffer,
  place: ServerPlace,
  signal: AbortSignal,
): Promise<Buffer | undefined> {
  const sent = Buffer.from(question);
  sent.writeUInt16BE(randomInt(65_536), 0);
  try {
    const ask = place.protocol === 'udp' ? askDatagram : askStream;
    const answer = await ask(sent, place, signal);
    if (!answer) return undefined;
    const code = answer.readUInt8(3) & responseCodeBits;
    // This call only validates the response. It throws if the records cannot be parsed, and the response is then
    // discarded.
    findRecordTtls(answer);
    return code === failed || code === refused ? undefined : answer;
  } catch {
    // The server refused the connection, was unreachable, sent a malformed response or timed out. The caller tries the
    // next server.
    return undefined;
  }
}

type Place = Pick<ServerPlace, 'host' | 'port'>;

async function askDatagram(question: Buffer, { host, port }: Place, signal: AbortSignal): Promise<Buffer | undefined> {
  const socket = createSocket(host.includes(':') ? 'udp6' : 'udp4');
  try {
    return await new Promise((resolve, reject) => {
      signal.addEventListener('abort', () => resolve(undefined), { once: true });
      socket.on('message', (answer) => {
        if (answers(answer, question)) resolve(answer);
      });
      socket.once('error', reject);
      // Use the `connect` event instead of a callback, because the callback is also called on failure, and `send` would
      // then throw.
      socket.once('connect', () => socket.send(question));
      socket.connect(port, host);
    });
  } finally {
    socket.close();
  }
}

async function askStream(question: Buffer, place: Place, signal: AbortSignal): Promise<Buffer | undefined> {
  const socket = await dialTcp(place, { signal });
  return await new Promise((resolve) => {
    const end = (answer?: Buffer): void => {
      socket.destroy();
      resolve(answer);
    };
    signal.addEventListener('abort', () => end(), { once: true });
    socket.once('error', () => end());
    socket.once('close', () => end());
    readMessages(socket, (answer) => end(answers(answer, question) ? answer : undefined));
    socket.write(withLength(question));
  });
}

/**
 * Returns true if a message is the response to the given query. The check is needed because other senders can reach the
 * port too.
 */
function answers(answer: Buffer, question: Buffer): boolean {
  try {
    const isSame = answer.readUInt16BE(0) === question.readUInt16BE(0) && (answer.readUInt8(2) & 0x80) !== 0;
    return isSame && questionText(answer) === questionText(question);
  } catch {
    // Parsing throws if the message is truncated, and such a message is not a valid response.
    return false;
  }
}
