/** The user, directory and environment with which a container's processes start. */
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';

/** As `child_process.spawn` takes it. With a user or a group, the process has no groups beside it. */
export interface Launch {
  readonly cwd: string;
  readonly env: NodeJS.ProcessEnv;
  readonly uid?: number;
  readonly gid?: number;
}

/** @throws OperatingError `INVALID_CONTAINER` when this kubelet can't start processes of that user */
export function launchUser({ linux }: ContainerConfig): Pick<Launch, 'uid' | 'gid'> {
  const uid = linux?.security_context?.run_as_user?.value;
  const gid = linux?.security_context?.run_as_group?.value;
  const [ownUser, ownGroup] = [process.getuid?.(), process.getgid?.()];
  if (ownUser === 0) return { ...(uid !== undefined && { uid }), ...(gid !== undefined && { gid }) };
  if ((uid ?? ownUser) === ownUser && (gid ?? ownGroup) === ownGroup) return {};
  const wanted = `user ${uid ?? ownUser} and group ${gid ?? ownGroup}`;
  throw new OperatingError(
    'INVALID_CONTAINER',
    `a kubelet that runs as user ${ownUser} and group ${ownGroup} cannot run a container as ${wanted}`,
  );
}
