/**
 * Makes a remote cluster run exactly the images that were built on this machine. Its nodes get them from a registry,
 * and may have an older image under the same tag, so the services name them by digest.
 */
import { OperatingError, blankControlCharacters, errorMessageOf, explainsItself } from '@flotilla/base';
import { type ProjectState, readState } from '../../project/cluster/project-state.ts';
import { type Project, resolveServiceImage, withServices } from '../../project/loader/project.ts';
import type { Translation } from '../../project/translation/translate.ts';
import type { Session } from '../session/session.ts';
import type { Images } from './build.ts';

interface Built {
  readonly project: Project;
  readonly translation: Translation;
  /** The IDs of the images that the project builds, by service name. */
  readonly imageIds: ReadonlyMap<string, string>;
  readonly images: Images;
}

/**
 * Adds its digest to the name of each built image, unless the cluster's nodes have this machine's images.
 * @throws OperatingError `IMAGE_NOT_FOUND` if a built image has not been pushed
 */
export async function pinPushedImages(session: Session, built: Built): Promise<Translation> {
  const { translation, imageIds } = built;
  if (session.sharesImages) return translation;
  const references = new Map<string, string>();
  for (const name of imageIds.keys()) references.set(name, await findReference(session, name, built));
  const services = [...translation.services].map(([name, service]) => {
    const task = { ...service.spec.task, image: references.get(name) ?? service.spec.task.image };
    return [name, { ...service, spec: { ...service.spec, task } }] as const;
  });
  return { ...translation, services: new Map(services) };
}

/** Returns the project with the digest that `up` has added to the image of a service, if it has added one. */
export function withStoredDigest(project: Project, name: string, state: ProjectState): Project {
  const image = findStoredReference(project, name, state);
  return withServices(project, (service, key) => (key === name && image ? { ...service, image } : service));
}

function findStoredReference(project: Project, name: string, state: ProjectState): string | undefined {
  const stored = state.get(name)?.object.spec.task.image;
  return stored?.startsWith(`${resolveServiceImage(project, name)}@`) ? stored : undefined;
}

async function findReference(session: Session, name: string, { project, imageIds, images }: Built): Promise<string> {
  const image = resolveServiceImage(project, name);
  const notPushed = (remedy: string): OperatingError =>
    new OperatingError('IMAGE_NOT_FOUND', `the cluster can't get the image built here for service ${name}: ${remedy}`);
  if (!project.services[name]?.image) throw notPushed('give it an `image` in a registry, and run `compose push`');
  // A dry run assumes that the digest stays. It still notices a new image by its ID.
  if (!images.locate) return findStoredReference(project, name, await readState(session)) ?? image;
  const { id, digest } = await images.locate(image).catch((error: unknown) => {
    if (session.signal.aborted || !explainsItself(error)) throw error;
    const why = blankControlCharacters(errorMessageOf(error));
    throw notPushed(`run \`compose push\`, because the lookup of ${image} failed: ${why}`);
  });
  if (id !== imageIds.get(name)) throw notPushed(`run \`compose push\`, because the registry has another ${image}`);
  return `${image}@${digest}`;
}
