/** Computes the Linux capabilities of a container in the same way as containerd. */
import { OperatingError } from '@flotilla/base';
import type { ContainerConfig } from '@flotilla/cri';

/** The names of all capabilities, in the order of their numbers in linux/capability.h. */
const all =
  `CHOWN DAC_OVERRIDE DAC_READ_SEARCH FOWNER FSETID KILL SETGID SETUID SETPCAP LINUX_IMMUTABLE NET_BIND_SERVICE
  NET_BROADCAST NET_ADMIN NET_RAW IPC_LOCK IPC_OWNER SYS_MODULE SYS_RAWIO SYS_CHROOT SYS_PTRACE SYS_PACCT SYS_ADMIN
  SYS_BOOT SYS_NICE SYS_RESOURCE SYS_TIME SYS_TTY_CONFIG MKNOD LEASE AUDIT_WRITE AUDIT_CONTROL SETFCAP MAC_OVERRIDE
  MAC_ADMIN SYSLOG WAKE_ALARM BLOCK_SUSPEND AUDIT_READ PERFMON BPF CHECKPOINT_RESTORE`.split(/\s+/);

const defaults =
  `AUDIT_WRITE CHOWN DAC_OVERRIDE FOWNER FSETID KILL MKNOD NET_BIND_SERVICE NET_RAW SETFCAP SETGID SETPCAP
  SETUID SYS_CHROOT`.split(/\s+/);

/**
 * Returns the capabilities that a container gets, as names such as `NET_ADMIN`.
 * @throws OperatingError `INVALID_CONTAINER` if the config names an unknown capability
 */
export function effectiveCapabilities({ linux }: ContainerConfig): readonly string[] {
  const { privileged = false, capabilities } = linux?.security_context ?? {};
  if (privileged) return all;
  const added = (capabilities?.add_capabilities ?? []).map(plainName);
  const dropped = (capabilities?.drop_capabilities ?? []).map(plainName);
  const initial = dropped.includes('ALL') ? [] : added.includes('ALL') ? all : defaults;
  return all.filter((name) => (initial.includes(name) || added.includes(name)) && !dropped.includes(name));
}

/**
 * Returns the config with the capabilities added that let root read and change any file, even if the container's spec
 * drops them.
 */
export function withFileRights(config: ContainerConfig): ContainerConfig {
  const added = [...effectiveCapabilities(config), 'CHOWN', 'DAC_OVERRIDE', 'FOWNER', 'FSETID'];
  const capabilities = { add_capabilities: added, drop_capabilities: ['ALL'] };
  return {
    ...config,
    linux: { ...config.linux, security_context: { ...config.linux?.security_context, capabilities } },
  };
}

export function capabilityMask(names: readonly string[]): bigint {
  return names.reduce((mask, name) => mask | (1n << BigInt(all.indexOf(name))), 0n);
}

/**
 * Normalizes a capability name to upper case without `CAP_`, and rejects unknown names. The API server accepts any
 * string as a capability.
 */
function plainName(name: string): string {
  const plain = name.toUpperCase().replace(/^CAP_/, '');
  if (plain === 'ALL' || all.includes(plain)) return plain;
  throw new OperatingError('INVALID_CONTAINER', `"${name}" is not the name of a capability`);
}
