/**
 * A fake CRI server on a Unix socket. It records the requests that it receives, and returns the responses that the test
 * configures.
 */
import { once } from 'node:events';
import { createServer } from 'node:net';
import { join } from 'node:path';
import { until } from '@flotilla/base/test/support/until';
import type { Test } from 'tap';
import { createManualClock } from '@flotilla/base';
import { openContainerdRuntime } from '@flotilla/runtime';
import { type CallContext, type Handlers, RpcError, StatusCode, createRpcServer, toSafeInteger } from '@flotilla/wire';
import { containerdEventsService, imageService, runtimeService } from '@flotilla/wire/cri';
import type { ContainerdRuntimeOptions } from '../../dist/containerd/containerd-runtime.js';
import { directoryWith, recordingLogger } from './fixtures.ts';

const methods = { ...runtimeService, ...imageService, ...containerdEventsService };
type Method = keyof typeof methods;
type Answers = { -readonly [Name in Method]?: Handlers<typeof methods>[Name] };

export const podMetadata = { name: 'pod', uid: 'uid-pod', namespace: 'default', attempt: 0 };

export function refusal(status: keyof typeof StatusCode, message: string): () => never {
  return () => {
    throw new RpcError(StatusCode[status], message);
  };
}

/** Converts a decoded protobuf message to plain data. As on the wire, fields with a zero value are omitted. */
function plain(value: unknown): unknown {
  if (typeof value !== 'object' || value === null) return value;
  if (Array.isArray(value)) return value.map(plain);
  if ('low' in value && 'high' in value) return toSafeInteger(value as never);
  const isZero = (field: unknown): boolean =>
    !field ||
    (typeof field === 'object' &&
      [Object, Array].includes(field.constructor as never) &&
      Object.keys(field).length === 0);
  const fields = Object.entries(value).filter(([, field]) => !isZero(field));
  return Object.fromEntries(fields.map(([name, field]) => [name, plain(field)]).filter(([, field]) => field !== 0));
}

/**
 * Starts the fake CRI server. Unless the test overrides a method in `answers`, a call succeeds with a minimal response,
 * and every pod is ready.
 */
export async function startCriServer(t: Test) {
  const directory = directoryWith(t);
  const calls: (readonly [Method, unknown])[] = [];
  const answers: Answers = {
    Subscribe: refusal('UNIMPLEMENTED', 'no events'),
    PodSandboxStatus: ({ pod_sandbox_id: id }) => ({ status: { id, metadata: podMetadata } }),
    RunPodSandbox: () => ({ pod_sandbox_id: 'p1' }),
    CreateContainer: () => ({ container_id: 'c1' }),
  };
  const handler = (name: Method) => (request: object, context: CallContext) => {
    calls.push([name, plain(request)]);
    const answer = answers[name] as ((request: object, context: CallContext) => object) | undefined;
    return answer?.(request, context) ?? {};
  };
  const rpc = createRpcServer('flotilla');
  rpc.add(methods, Object.fromEntries(Object.keys(methods).map((name) => [name, handler(name as Method)])));
  let connections = 0;
  const listener = createServer((socket) => {
    connections++;
    rpc.accept(socket.once('close', () => connections--));
  });
  await once(listener.listen(join(directory, 'cri.sock')), 'listening');
  t.teardown(async () => {
    listener.close();
    await rpc.close(0);
  });
  const endpoint = `unix://${directory}/cri.sock`;
  const clock = createManualClock();
  const { logger, lines } = recordingLogger();
  const requests = (name: Method): readonly unknown[] =>
    calls.filter(([one]) => one === name).map(([, request]) => request);
  return {
    directory,
    endpoint,
    answers,
    calls,
    clock,
    lines,
    requests,
    /** Resolves when no client is connected. */
    abandoned: () => until(() => connections, { equals: 0 }),
    /** Makes the verbose `Status` call report `config` as the configuration of containerd's CRI plugin. */
    configure(config: unknown): void {
      answers.Status = ({ verbose }) => ({ info: verbose ? { config: JSON.stringify(config) } : {} });
    },
    /**
     * Opens a containerd runtime on this server, and waits until its background loops are sleeping on the manual clock.
     */
    async open(more: Partial<ContainerdRuntimeOptions> = {}) {
      const node = await openContainerdRuntime({
        endpoint,
        nodeAddress: '192.0.2.1',
        podCidr: undefined,
        seccompDirectory: '/node/seccomp',
        subPathDirectory: join(directory, 'kubelet/pins'),
        importDirectory: join(directory, 'imports'),
        clock,
        logger,
        ...more,
      });
      t.teardown(() => node.close());
      await until(() => clock.pending >= 2);
      return node;
    },
  };
}

export type CriServer = Awaited<ReturnType<typeof startCriServer>>;
