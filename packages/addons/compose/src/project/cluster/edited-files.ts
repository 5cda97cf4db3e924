/**
 * Gives a restarting service the current content of its secrets' and configs' files. Docker bind-mounts these files, so
 * scripts renew a certificate with a mere `restart`.
 */
import { type Annotation, type StringMap, configMaps, secrets } from '@flotilla/api';
import { type ResourceType, unlessAlreadyExists } from '@flotilla/api-client';
import { shortHash, toObjectName } from '../../stack-service/names.ts';
import type { FileMount, StackService, Task } from '../../stack-service/stack-service.ts';
import type { Project } from '../loader/project.ts';
import { buildSecretOrConfig, withoutContentHash } from '../translation/storage.ts';
import type { Site } from './project-state.ts';

/** The hashed paths of the files that `up` read. A restart reads no other file, even if the Compose file now names one. */
const sourcesAnnotation = 'compose.flotilla.dev/file-sources' satisfies Annotation<{
  on: 'StackService';
  value: 'list';
  writer: 'tenant';
  isPublic: false;
}>;

function listFileSources(project: Project, service: string) {
  return (['secrets', 'configs'] as const).flatMap((section) =>
    (project.services[service]?.[section] ?? []).flatMap(({ source }) => {
      const { file } = project[section][source] ?? {};
      return file === undefined ? [] : { section, source, hash: shortHash([section, source, file].join(), 12) };
    }),
  );
}

export function recordFileSources(project: Project, service: string): StringMap {
  const hashes = listFileSources(project, service).map(({ hash }) => hash);
  return hashes.length > 0 ? { [sourcesAnnotation]: hashes.join() } : {};
}

/**
 * Stores the files that were edited since the task got them, and returns a task that mounts the new content.
 * @throws OperatingError `COMPOSE_INVALID` if a file is missing or too large
 */
export async function withEditedFiles(
  { api, project }: Site & { readonly project?: Project },
  task: Task,
  { name, object }: { readonly name: string; readonly object: StackService },
): Promise<Task> {
  let { files } = task;
  if (!project || !files) return task;
  const recorded = object.metadata.annotations?.[sourcesAnnotation]?.split(',') ?? [];
  for (const { section, source } of listFileSources(project, name).filter(({ hash }) => recorded.includes(hash))) {
    const content = buildSecretOrConfig(section, source, { project, warn: () => undefined });
    const isOutdated = (file: FileMount): boolean =>
      file.kind === content.kind &&
      file.name !== content.metadata.name &&
      withoutContentHash(file.name) === toObjectName(source);
    if (!files.some(isOutdated)) continue;
    const type: ResourceType = section === 'secrets' ? secrets : configMaps;
    await unlessAlreadyExists(api.resource(type).create(content));
    files = files.map((file) => (isOutdated(file) ? { ...file, name: content.metadata.name } : file));
  }
  return { ...task, files };
}
