/** Capabilities of a container's root user, as arguments of `setpriv`. */
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';

/** containerd's default capabilities. */
const defaults: readonly string[] = [
  'audit_write',
  'chown',
  'dac_override',
  'fowner',
  'fsetid',
  'kill',
  'mknod',
  'net_bind_service',
  'net_raw',
  'setfcap',
  'setgid',
  'setpcap',
  'setuid',
  'sys_chroot',
];

/** Capabilities that the host's programs need to chroot into the image and switch to the container's user. */
const toEnter: readonly string[] = ['setgid', 'setpcap', 'setuid', 'sys_chroot'];

/** Arguments of `setpriv`. */
export interface CapabilityArgs {
  /** For the container's own program. */
  readonly final: string;
  /** The capabilities of the programs that enter an image, which need a few more. */
  readonly entering: string;
  /** Whether those extra capabilities must be dropped, because the container may not have them. */
  readonly mustDrop: boolean;
}

/** @throws OperatingError `INVALID_CONTAINER` */
export function capabilityArgsOf({ linux }: ContainerConfig): CapabilityArgs {
  const { privileged = false, capabilities, no_new_privs: isFixed = true } = linux?.security_context ?? {};
  const added = (capabilities?.add_capabilities ?? []).map(plainName);
  const dropped = (capabilities?.drop_capabilities ?? []).map(plainName);
  const first = privileged || added.includes('all') ? ['all'] : dropped.includes('all') ? [] : defaults;
  const given = new Set([...first, ...added]);
  const taken = new Set(dropped.filter((name) => name !== 'all'));
  const set = ['-all', ...[...given].map((name) => `+${name}`), ...[...taken].map((name) => `-${name}`)];
  const argumentsOf = (names: readonly string[]): string =>
    `${isFixed ? '--no-new-privs ' : ''}--inh-caps=-all --bounding-set=${names.join(',')}`;
  return {
    final: argumentsOf(set),
    entering: argumentsOf([...set, ...toEnter.map((name) => `+${name}`)]),
    mustDrop: toEnter.some((name) => taken.has(name) || !(given.has(name) || given.has('all'))),
  };
}

/** Kubernetes writes capabilities in upper case, with or without `CAP_`. */
function plainName(name: string): string {
  // The API server accepts any string here, and the name ends up in a privileged script.
  if (!/^\w+$/.test(name)) throw new OperatingError('INVALID_CONTAINER', `"${name}" is not the name of a capability`);
  return name.toLowerCase().replace(/^cap_/, '');
}
