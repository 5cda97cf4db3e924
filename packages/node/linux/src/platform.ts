/** The operating system and CPU architecture of this machine, under the names that Go, Kubernetes and OCI use. */
import { arch, platform } from 'node:os';

const architectures: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386' };

/** Go's name for the architecture, which Kubernetes uses in node labels. */
export const nodeArchitecture = architectures[arch()] ?? arch();
export const nodeOperatingSystem: string = platform() === 'win32' ? 'windows' : platform();

/**
 * The number of the kcmp(2) system call, which checks whether two processes share a kernel resource. It is -1 on an
 * architecture for which the number is not listed here.
 */
export const kcmpSyscall =
  new Map([
    ['x64', 312],
    ['arm64', 272],
  ]).get(process.arch) ?? -1;
