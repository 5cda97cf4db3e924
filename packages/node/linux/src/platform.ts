/** This machine's platform, by the names that Go, Kubernetes and OCI use. */
import { arch, platform } from 'node:os';

const architectures: Readonly<Record<string, string>> = { x64: 'amd64', ia32: '386' };

/** Go's name for the architecture, which Kubernetes uses in node labels. */
export const nodeArchitecture = architectures[arch()] ?? arch();
export const nodeOperatingSystem: string = platform() === 'win32' ? 'windows' : platform();

/** The number of the system call kcmp(2), which tells whether two processes share a resource. -1 where it is unknown. */
export const kcmpSyscall =
  new Map([
    ['x64', 312],
    ['arm64', 272],
  ]).get(process.arch) ?? -1;
