/**
 * Attaches a client to a container. A short command may already have printed its output and be exiting, although the
 * runtime still reports it as running. Such an attach fails as if it had come a moment later, because `kubectl run`
 * prints the container's log only after a failure.
 */
import { statSync } from 'node:fs';
import type { Readable } from 'node:stream';
import { type Clock, OperatingError } from '@flotilla/base';
import type { ConnectedProgram, RuntimeService, StreamingService } from '@flotilla/cri';

/** The longest time that a runtime is assumed to need to notice that a container has exited. */
const exitMaxMs = 2000;

interface AttachDependencies {
  readonly runtime: Pick<RuntimeService, 'containerStatus'>;
  readonly streaming: Pick<StreamingService, 'attach'>;
  readonly clock: Pick<Clock, 'monotonicMs'>;
}

/** @param input the client's stdin, if it has asked for one */
export async function beginAttach(
  { runtime, streaming, clock }: AttachDependencies,
  containerId: string,
  input: Readable | undefined,
): Promise<ConnectedProgram> {
  const container = { container_id: containerId };
  const program = await streaming.attach({ ...container, stdin: input !== undefined });
  const attachedMs = clock.monotonicMs();
  const cameTooLate = async (): Promise<boolean> => {
    if (clock.monotonicMs() - attachedMs > exitMaxMs) return false;
    if ([input, program.stdout, program.stderr].some(hasCarriedData)) return false;
    const { status } = await runtime.containerStatus(container);
    // containerd also ends the session of a running container when the client closes its stdin.
    if (status.state === 'CONTAINER_RUNNING' && input?.readableEnded === true) return false;
    return (statSync(status.log_path, { throwIfNoEntry: false })?.size ?? 0) > 0;
  };
  const ended = program.ended.then(async (exitCode) => {
    if (await cameTooLate()) throw new OperatingError('EXEC_FAILED', 'container is in CONTAINER_EXITED state');
    return exitCode;
  });
  return { ...program, ended };
}

function hasCarriedData(stream: Readable | undefined): boolean {
  return stream !== undefined && (stream.readableDidRead || stream.readableLength > 0);
}
