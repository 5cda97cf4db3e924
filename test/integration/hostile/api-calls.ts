/**
 * Sends forged (fuzzed) REST and gRPC requests to the API server, and checks each response for signs of a server bug.
 */
import type { ClientHttp2Session } from 'node:http2';
import { type ApiVictim, adminToken } from './target-api-server.ts';
import type { ForgedCall } from './forge-calls.ts';
import type { ForgedRequest } from './forge-requests.ts';
import { callRaw, framed } from './raw-calls.ts';

export interface Answered {
  /** The HTTP or gRPC status code, or undefined if the request ended without one. */
  readonly status: number | undefined;
  readonly text: string;
  readonly fault: string | undefined;
}

/**
 * The milliseconds of server work after which a single request counts as hung. On any machine, a server that is busy
 * for this long has stopped serving other clients.
 */
const endlessMs = 30_000;
const headers = { authorization: `Bearer ${adminToken}` };

export async function send(victim: ApiVictim, request: ForgedRequest): Promise<Answered> {
  const session = await victim.session();
  const before = victim.workedMs();
  const answer = await sendOn(session, request, () => victim.workedMs() - before > endlessMs);
  return { ...answer, fault: faultOf(request, answer) };
}

type Answer = Pick<Answered, 'status' | 'text'>;

function sendOn(session: ClientHttp2Session, request: ForgedRequest, isEndless: () => boolean): Promise<Answer> {
  return new Promise((resolve) => {
    const { method, path, headers: more, body } = request;
    const stream = session.request(
      { ':method': method, ':path': path, ...headers, ...more },
      { endStream: body.length === 0 },
    );
    let [status, text]: [number | undefined, string] = [undefined, ''];
    const watching = setInterval(() => {
      if (isEndless()) stream.destroy();
    }, 500);
    stream.on('response', (given) => {
      status = given[':status'];
      // Close a watch shortly after it starts. Its first events are all that the test needs.
      if (status === 200 && /watch[=/]/.test(path)) setTimeout(() => stream.close(), 20);
    });
    stream.setEncoding('latin1').on('data', (part: string) => (text += part));
    stream.on('error', () => undefined);
    stream.on('close', () => {
      clearInterval(watching);
      resolve({ status, text });
    });
    if (body.length > 0) stream.end(body);
  });
}

/** Returns true if a response body is a Status object. It may be in protobuf, if the request accepted nothing else. */
function isStatus(text: string): boolean {
  return text.startsWith('k8s\0') ? text.includes('\u0002v1\u0012\u0006Status') : text.includes('"kind":"Status"');
}

function faultOf({ method }: ForgedRequest, { status, text }: Answer): string | undefined {
  if (status === undefined) return 'no answer';
  // A 504 is not a bug. The server timed out waiting for a future resourceVersion, as Kubernetes does, or for the store
  // on a busy machine.
  if (status === 504) return undefined;
  if (status >= 500) return `${status} ${text}`;
  return status >= 400 && method !== 'HEAD' && !isStatus(text) ? `${status} without a Status: ${text}` : undefined;
}

/**
 * The gRPC status codes that indicate a server bug: INTERNAL (13) and DATA_LOSS (15). The exception is INTERNAL for a
 * message that cannot be decoded, which every gRPC server returns.
 */
const bugStatuses = new Set([13, 15]);

export async function call(victim: ApiVictim, { path, message, isEndless }: ForgedCall): Promise<Answered> {
  const session = await victim.session();
  const timeoutMs = isEndless ? 100 : endlessMs;
  const { grpcStatus, message: text } = await callRaw(session, { path, body: framed(message), headers, timeoutMs });
  const isBug = grpcStatus === undefined ? !isEndless : bugStatuses.has(grpcStatus) && !text.includes('unmarshalling');
  return { status: grpcStatus, text, fault: isBug ? `${path}: ${grpcStatus} ${text}` : undefined };
}
