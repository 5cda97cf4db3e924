/** Implements `compose down --rmi`. */
import { pods } from '@flotilla/api';
import { type ProjectState } from '../../project/cluster/project-state.ts';
import { listProjects } from '../../project/cluster/stored-project.ts';
import { resolveServiceImage } from '../../project/loader/project.ts';
import type { RegistryImages } from './registry.ts';
import { chosenServices } from '../session/selection.ts';
import type { Session } from '../session/session.ts';

interface ImageRemoval {
  /** `local` removes only the images that the project builds under their default names. */
  readonly scope: 'local' | 'all';
  /** The project's state before its services were removed, which names the images if there is no compose file. */
  readonly before: ProjectState;
  readonly images: RegistryImages;
}

/** Removes the services' images from this machine's store, unless a pod or a stopped service of the cluster uses them. */
export async function removeServiceImages(session: Session, { scope, before, images }: ImageRemoval): Promise<void> {
  const { api, project, report } = session;
  const chosen = chosenServices(session).flatMap((name) => {
    const inFile = resolveServiceImage(project, name);
    const image = project.files.length > 0 ? inFile : before.get(name)?.object.spec.task.image;
    const hasDefaultName = !project.services[name]?.image && image === inFile;
    return scope === 'all' || hasDefaultName ? (image ?? []) : [];
  });
  const services = (await listProjects(api)).flatMap(({ state }) => [...state.values()]);
  const containers = (await api.resource(pods).list()).items.flatMap(({ spec }) => spec.containers);
  const users = [...services.map(({ object }) => object.spec.task), ...containers];
  const used = new Set(users.map(({ image = '' }) => shortenImageName(image)));
  for (const image of new Set(chosen)) {
    if ((await images.idOf(image)) === undefined) continue;
    const isUsed = used.has(shortenImageName(image));
    if (!isUsed) await images.remove(image);
    report(` Image ${image}  ${isUsed ? 'Kept: it is still in use' : 'Removed'}`);
  }
}

/** Drops the default registry and tag. Unlike parsing, this can't fail on the malformed image of an unrelated pod. */
const shortenImageName = (image: string): string => image.replace(/^(docker\.io\/)?(library\/)?|:latest$/g, '');
