/**
 * Calls a kubelet's volume operations through the API server's node proxy. A call counts as successful only if the
 * kubelet's final result frame has arrived.
 */
import { createHash } from 'node:crypto';
import { type VolumeAnswers, decodeVolumeFrames, isForbidden, maxPieceBytes, postOver } from '@flotilla/api-client';
import { OperatingError, countSpentBytes, errorMessageOf } from '@flotilla/base';
import type { QuietContext } from './context.ts';

/** Identifies one copy of a volume's data by its node and its directory name. */
export interface Copy {
  readonly node: string;
  readonly directory: string;
}

interface KubeletCall<Operation> {
  readonly node: string;
  readonly operation: Operation;
  readonly query?: Readonly<Record<string, string>>;
  readonly body?: Uint8Array;
  /**
   * How long the kubelet may send nothing before the call times out. Default: 60 s. A working kubelet sends a keepalive
   * every 5 s, and itself fails an operation that makes no progress.
   */
  readonly silenceMs?: number;
}

function explainFailure(error: unknown): string {
  return errorMessageOf(error) + (isForbidden(error) ? "; use an administrator's kubeconfig" : '');
}

/**
 * Calls a kubelet's volume operation, yields the data frames of the response, and returns its result.
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if the call fails, or the abort reason if the signal is aborted
 */
async function* stream<Operation extends keyof VolumeAnswers>(
  { api, clock, signal }: QuietContext,
  { node, operation, query = {}, body = new Uint8Array(), silenceMs = 60_000 }: KubeletCall<Operation>,
): AsyncGenerator<Buffer, VolumeAnswers[Operation]> {
  signal.throwIfAborted();
  const path = `/api/v1/nodes/${encodeURIComponent(node)}/proxy/volumes/${operation}?${new URLSearchParams(query).toString()}`;
  const call = new AbortController();
  const abort = (): void => call.abort();
  signal.addEventListener('abort', abort);
  let silence = clock.after(silenceMs, abort);
  try {
    let result: VolumeAnswers[Operation] | undefined;
    // Keep reading after the result frame until the response ends, so that the connection can be reused.
    for await (const { type, content } of decodeVolumeFrames(postOver(api.transport, path, body, call))) {
      // Pause the idle timeout while the consumer handles the frame, because a slow consumer is not the kubelet's
      // fault.
      silence.cancel();
      if (type === 'error') throw new Error(content.toString());
      if (type === 'result') result = JSON.parse(content.toString()) as VolumeAnswers[Operation];
      if (type === 'data') yield content;
      silence = clock.after(silenceMs, abort);
    }
    if (!result) throw new Error('the response was cut off');
    return result;
  } catch (error) {
    signal.throwIfAborted();
    const why = call.signal.aborted ? `no answer for ${silenceMs / 1000} s` : explainFailure(error);
    throw new OperatingError('VOLUME_TRANSFER_FAILED', `node ${node}: ${why}`, { cause: error });
  } finally {
    silence.cancel();
    signal.removeEventListener('abort', abort);
  }
}

/**
 * Calls a kubelet's volume operation and returns its result.
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if the call fails, or the abort reason if the signal is aborted
 */
export async function askKubelet<Operation extends Exclude<keyof VolumeAnswers, 'read'>>(
  context: QuietContext,
  call: KubeletCall<Operation>,
): Promise<VolumeAnswers[Operation]> {
  const frames = stream(context, call);
  for (;;) {
    const next = await frames.next();
    if (next.done === true) return next.value;
  }
}

/** Maximum size of a tar archive's trailer: two zero blocks plus the padding to a full record. */
const trailerBytes = 1024 + 10_240;

/**
 * Downloads a volume directory as a tar archive, and throws unless its checksum matches. The archive's trailer is held
 * back until the checksum is verified, so that a program reading from a pipe cannot mistake a failed download for a
 * complete archive.
 * @param inspect called with the kubelet's result before the trailer is yielded
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if the download fails, or the abort reason if the signal is aborted
 */
export async function* downloadVolume(
  context: QuietContext,
  { node, directory, subdirectory }: Copy & { readonly subdirectory?: string | undefined },
  inspect: (result: VolumeAnswers['read']) => void,
): AsyncGenerator<Buffer, void> {
  const hash = createHash('sha256');
  let end: VolumeAnswers['read'] = { sha256: '', changes: '' };
  const chunks = async function* (): AsyncGenerator<Buffer, void> {
    const query = { directory, ...(subdirectory !== undefined && { subdirectory }) };
    end = yield* stream(context, { node, operation: 'read', query });
  };
  const withheld: Buffer[] = [];
  let withheldBytes = 0;
  for await (const chunk of chunks()) {
    hash.update(chunk);
    countSpentBytes(chunk.length);
    withheld.push(chunk);
    withheldBytes += chunk.length;
    for (let [first] = withheld; first && withheldBytes - first.length >= trailerBytes; [first] = withheld) {
      withheld.shift();
      withheldBytes -= first.length;
      yield first;
    }
  }
  if (hash.digest('hex') !== end.sha256)
    throw new OperatingError('VOLUME_TRANSFER_FAILED', `the archive from node ${node} did not arrive as it was sent`);
  inspect(end);
  yield* withheld;
}

export interface Upload extends Copy {
  readonly archive: AsyncIterable<Uint8Array> | Iterable<Uint8Array>;
  /**
   * The directory that the archive was downloaded from. If set, the receiving kubelet verifies that the unpacked files
   * are an exact copy of that directory.
   */
  readonly original?: Copy | undefined;
}

/**
 * Uploads a tar archive and unpacks it into a new directory on a node. Resolves when the data has been written to disk.
 * Errors from reading `archive` are rethrown.
 * @throws OperatingError `VOLUME_TRANSFER_FAILED` if the upload fails, or the abort reason if the signal is aborted
 */
export async function uploadVolume(
  context: QuietContext,
  { node, directory, archive, original }: Upload,
): Promise<VolumeAnswers['finish']> {
  // Compute the source's checksum before the upload starts. For a large volume it takes so long that the target kubelet
  // would discard the upload as idle.
  const expected =
    original &&
    (await askKubelet(context, {
      node: original.node,
      operation: 'checksum',
      query: { directory: original.directory },
    }));
  const hash = createHash('sha256');
  let offset = 0;
  for await (const body of inPieces(archive)) {
    hash.update(body);
    countSpentBytes(body.length);
    await askKubelet(context, { node, operation: 'write', query: { directory, offset: String(offset) }, body });
    offset += body.length;
  }
  if (offset === 0) throw new OperatingError('VOLUME_TRANSFER_FAILED', 'the archive is empty');
  const query = { directory, sha256: hash.digest('hex'), ...(expected && { verify: expected.sha256 }) };
  return askKubelet(context, { node, operation: 'finish', query });
}

/**
 * Regroups the chunks into pieces of at most `maxPieceBytes`. The buffer is reused, so each piece is valid only until
 * the next one is requested.
 */
async function* inPieces(chunks: Upload['archive']): AsyncGenerator<Buffer, void> {
  const piece = Buffer.allocUnsafe(maxPieceBytes);
  let size = 0;
  for await (const chunk of chunks) {
    for (let start = 0; start < chunk.length;) {
      const part = chunk.subarray(start, start + piece.length - size);
      piece.set(part, size);
      size += part.length;
      start += part.length;
      if (size < piece.length) continue;
      yield piece;
      size = 0;
    }
  }
  if (size > 0) yield piece.subarray(0, size);
}
