/**
 * Serves `POST /volumes/OPERATION`, which gives access to the files of the node's volumes. `VolumeAnswers` describes
 * the operations.
 *
 * Even reads use POST. The API server authorizes a proxied request by its method, and monitoring roles have
 * `get nodes/proxy`. A POST needs `create nodes/proxy`, which nodes and monitoring roles lack, and which already allows
 * running programs in the node's pods.
 */
import { once } from 'node:events';
import type { IncomingMessage, ServerResponse } from 'node:http';
import { type VolumeAnswers, type VolumeFrame, encodeVolumeFrame, maxPieceBytes } from '@flotilla/api-client';
import { type Clock, type NextRound, errorMessageOf, readBytes, repeat } from '@flotilla/base';
import { HttpProblem } from './http-problem.ts';
import type { LocalMounts } from '../volume/local-mounts.ts';
import type { VolumeFiles } from '../volume/volume-files.ts';

/** The volume operations that the kubelet's HTTPS server exposes. */
export interface VolumeService extends Pick<LocalMounts, 'usersOf'> {
  /** Reads and writes the files of the node's volumes. Undefined if the node stores no volumes. */
  readonly files: VolumeFiles | undefined;
}

interface VolumeCall extends Pick<VolumeService, 'usersOf'> {
  readonly files: VolumeFiles;
  readonly directory: string;
  readonly query: URLSearchParams;
  readonly body: Buffer;
  /** Aborted when the client disconnects or the call ends. */
  readonly signal: AbortSignal;
  send(bytes: Buffer): Promise<void>;
}

const operations: { readonly [Name in keyof VolumeAnswers]: (call: VolumeCall) => Promise<VolumeAnswers[Name]> } = {
  list: ({ files }) => Promise.resolve(files.list()),
  measure: ({ files, directory, signal }) => files.measure(directory, signal),
  fingerprint: ({ files, directory, signal }) => files.fingerprint(directory, signal),
  checksum: ({ files, directory, signal }) => files.checksum(directory, signal),
  users: async ({ usersOf, query }) => ({
    podUids: await usersOf({ namespace: query.get('namespace') ?? '', name: query.get('claim') ?? '' }),
  }),
  read: ({ files, directory, query, send, signal }) =>
    files.read(directory, send, signal, query.get('subdirectory') ?? undefined),
  async write({ files, directory, query, body }) {
    await files.write(directory, { offset: Number(query.get('offset')), bytes: body });
    return {};
  },
  finish: ({ files, directory, query, signal }) =>
    files.finish(
      directory,
      { sha256: query.get('sha256') ?? '', originalChecksum: query.get('verify') ?? undefined },
      signal,
    ),
  usage: ({ files }) => files.usage(),
  trash: ({ files }) => Promise.resolve(files.trash()),
  async discard({ files, directory, body }) {
    await files.discard(directory, body.toString());
    return {};
  },
  async recover({ files, directory, query }) {
    await files.recover({ source: query.get('source') ?? '', directory });
    return {};
  },
  async remove({ files, directory }) {
    await files.remove(directory);
    return {};
  },
};

const isOperation = (name: string): name is keyof VolumeAnswers => Object.hasOwn(operations, name);

/** The interval of keepalive frames, which let the client distinguish a slow disk from a lost connection. */
const keepaliveMs = 5_000;
/** An operation fails after this long without progress, because its caller may be keeping pods stopped. */
const stallMs = 300_000;

/**
 * Runs a volume operation and streams its result as frames. A failure after the response has started is sent as an
 * error frame.
 * @throws HttpProblem if the request is rejected before the response has started
 */
export async function serveVolumes(
  { volumes: { files, usersOf }, clock }: { readonly volumes: VolumeService; readonly clock: Clock },
  {
    url,
    request,
    response,
  }: { readonly url: URL; readonly request: IncomingMessage; readonly response: ServerResponse },
): Promise<void> {
  const name = url.pathname.slice('/volumes/'.length);
  if (request.method !== 'POST') throw new HttpProblem(405, 'volume operations must use the POST method');
  if (!isOperation(name)) throw new HttpProblem(404, '404 page not found');
  if (!files) throw new HttpProblem(404, 'this kubelet keeps no volumes');
  const left = new AbortController();
  const { signal } = left;
  response.once('close', () => left.abort());
  const body = await readPiece(request);

  response.writeHead(200, { 'Content-Type': 'application/octet-stream' });
  const write = (type: VolumeFrame['type'], content: Buffer): boolean =>
    response.write(encodeVolumeFrame({ type, content }));
  const send = async (bytes: Buffer): Promise<void> => {
    if (!write('data', bytes)) await once(response, 'drain', { signal });
  };
  const { searchParams: query } = url;
  const directory = query.get('directory') ?? '';
  const keepAliveUntilStalled = async (): Promise<never> => {
    let [idleMs, last] = [0, ''];
    const round = (): NextRound => {
      // The operation is waiting for a slow client.
      if (response.writableNeedDrain) return undefined;
      write('keepalive', Buffer.alloc(0));
      const activity = files.readActivity(directory, signal);
      // A removal shows no activity, and no pod waits for it.
      idleMs = activity === last && name !== 'remove' ? idleMs + keepaliveMs : 0;
      last = activity;
      return idleMs < stallMs ? undefined : 'stop';
    };
    await repeat(round, { clock, signal, periodMs: keepaliveMs, initialDelayMs: keepaliveMs });
    signal.throwIfAborted();
    throw new Error(`the volume operation "${name}" made no progress for ${stallMs / 1000} s: check the node's disk`);
  };
  try {
    // A stalled operation is abandoned, because even SIGKILL does not end a program that waits for a dead disk.
    const operation = operations[name]({ files, usersOf, directory, query, body, send, signal });
    const result = await Promise.race([operation, keepAliveUntilStalled()]);
    write('result', Buffer.from(JSON.stringify(result)));
  } catch (error) {
    write('error', Buffer.from(errorMessageOf(error)));
  } finally {
    left.abort();
    response.end();
  }
}

function readPiece(request: IncomingMessage): Promise<Buffer> {
  return readBytes(request, maxPieceBytes, () => new HttpProblem(413, `a piece has at most ${maxPieceBytes} bytes`));
}
