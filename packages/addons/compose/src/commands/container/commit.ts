/** Implements `flotilla compose commit`, which builds an image from a running replica's files and settings. */
import { type Pod, isPaused } from '@flotilla/api';
import { OperatingError } from '@flotilla/base';
import type { StackService } from '../../index.ts';
import { followState, readState } from '../../project/cluster/project-state.ts';
import { listExposedPorts } from '../../project/cluster/stored-project.ts';
import type { Images } from '../images/build.ts';
import { openContainerFiles, runsInSandbox } from './cp-container.ts';
import { type Entry, packEntries } from './cp-entries.ts';
import { isDryRun } from '../session/dry-run.ts';
import { findRunningReplica } from './exec.ts';
import { type Session, reportService } from '../session/session.ts';
import { setPodPaused } from './pause.ts';

export interface CommitFlags {
  readonly tag: string | undefined;
  readonly index?: number;
  readonly author?: string;
  readonly message?: string;
  readonly change?: readonly string[];
  readonly 'pause=false'?: boolean;
}

/** The Dockerfile instructions that `--change` accepts. */
const changeKeywords = 'CMD ENTRYPOINT ENV EXPOSE HEALTHCHECK LABEL ONBUILD STOPSIGNAL USER VOLUME WORKDIR'.split(' ');

export async function commit(session: Session, flags: CommitFlags, images: Images): Promise<void> {
  const { tag, author, message: comment, change = [] } = flags;
  for (const line of change.flatMap((one) => one.trim().split(/\s*\n\s*/)))
    if (!changeKeywords.includes(line.replace(/\s.*/, '').toUpperCase()))
      throw new OperatingError('INVALID_OPTIONS', `--change takes ${changeKeywords.join(', ')}, not "${line}"`);
  const { key, service, pod } = findRunningReplica(session, await readState(session), flags);
  const pauses = !flags['pause=false'] && !isPaused(pod);
  if (pauses && !runsInSandbox(pod))
    throw new OperatingError(
      'COMPOSE_UNSUPPORTED',
      "with containerd, a paused replica's files can't be read: add --pause=false",
    );
  if (isDryRun(session)) return reportService(session, key, 'Committed');

  const image = await findBaseImage(pod, images);
  const files = openContainerFiles(session, pod);
  const root = await files.describe('/', { follows: false });
  const mountPoints = await files.listMountPoints();
  async function* readEntries(): AsyncGenerator<Entry> {
    for await (const entry of files.read(root, { skipsMounts: true }))
      if (!mountPoints.includes(`/${entry.path}`)) yield entry;
  }
  async function* readFiles(): AsyncGenerator<Buffer> {
    const followed = await followState(session, session.group);
    if (pauses) await setPodPaused(session, pod, { paused: true, followed });
    try {
      yield* packEntries(readEntries(), '');
    } finally {
      if (pauses) await setPodPaused(session, pod, { paused: false, followed });
    }
  }
  reportService(session, key, 'Committing');
  const request = {
    context: process.cwd(),
    dockerfileText: ['FROM replica', ...change].join('\n'),
    imageContexts: new Map([['replica', { image, isLocal: true }]]),
    tags: tag === undefined ? [] : [tag],
    snapshot: { archive: readFiles(), mountPoints, config: toImageConfig(service.object), author, comment },
  };
  const { id } = await images
    .build(request, () => undefined)
    .catch((error: unknown) => {
      session.signal.throwIfAborted();
      throw error;
    });
  reportService(session, key, `Committed as ${id}`);
}

/** Returns the replica's image as an ID in this machine's store, or as a reference with a digest, which can be pulled. */
async function findBaseImage({ spec, status }: Pod, images: Images): Promise<string> {
  const reported = status?.containerStatuses?.[0]?.imageID ?? '';
  const id = reported && (await images.idOf(reported));
  if (id || reported.includes('@')) return id || reported;
  const message = `this machine no longer has the replica's version of ${spec.containers[0]?.image}; \`compose export\` can still save its files`;
  throw new OperatingError('IMAGE_NOT_FOUND', message);
}

/** Returns the settings of the image that the service overrides. As in Docker, an entrypoint discards the image's CMD. */
function toImageConfig(service: StackService) {
  const { task, ports = [] } = service.status?.currentSpec ?? service.spec;
  const published = ports.map(({ target, protocol = 'TCP' }) => `${target}/${protocol.toLowerCase()}`);
  return {
    ...(task.entrypoint && { Entrypoint: task.entrypoint }),
    ...((task.entrypoint ?? task.command) && { Cmd: task.command }),
    ...(task.user && { User: task.user }),
    ...(task.workingDir && { WorkingDir: task.workingDir }),
    ...(task.stopSignal && { StopSignal: task.stopSignal }),
    Env: Object.entries(task.environment ?? {}).map((variable) => variable.join('=')),
    Labels: task.labels ?? {},
    ExposedPorts: Object.fromEntries([...listExposedPorts(service), ...published].map((port) => [port, {}])),
  };
}
