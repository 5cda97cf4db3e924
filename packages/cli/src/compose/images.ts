/** Implements `flotilla compose images`, and the removal of images by `compose down --rmi`. */
import { listReplicasOf, readState } from '@flotilla/compose/project';
import type { RegistryImages } from '@flotilla/compose/commands/images/registry';
import { formatRows } from '../terminal/row-format.ts';
import { servicesInCluster } from '@flotilla/compose/commands/session/selection';
import type { Session } from '@flotilla/compose/commands/session/session';
import { jsonText } from '@flotilla/base';

export interface ImagesFlags {
  readonly quiet?: boolean;
  readonly format: 'table' | 'json';
}

export async function listImages(session: Session, flags: ImagesFlags, images: RegistryImages): Promise<void> {
  const rows = [];
  for (const service of servicesInCluster(session, await readState(session)).values()) {
    const { task } = service.object.spec;
    const [, Repository, Tag = 'latest'] = /^(.*?)(?::([^/:@]+))?(?:@.*)?$/.exec(task.image) ?? [];
    for (const { name, pod } of listReplicasOf(service)) {
      const reported = pod?.status?.containerStatuses?.[0]?.imageID;
      const ID = (await images.idOf(reported || task.image)) ?? reported ?? '';
      rows.push({ ContainerName: name, Repository, Tag, ID });
    }
  }
  if (flags.quiet) new Set(rows.flatMap(({ ID }) => ID.replace(/.*:/, '') || [])).forEach((id) => session.print(id));
  else if (flags.format === 'json') session.print(jsonText(rows));
  else formatRows(rows, 'table', ['ContainerName', 'Repository', 'Tag', 'ID']).forEach(session.print);
}
