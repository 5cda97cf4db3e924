/** The keys of a build whose absence would change what goes into the image, and the comparison of platforms. */
import { invalidFileError } from '../loader/document.ts';
import type { Project } from '../loader/project.ts';
import { isZero } from '../loader/shapes.ts';

/** Other spellings of architectures, among them Node's. */
const architectures: Readonly<Record<string, string>> = {
  x64: 'amd64',
  x86_64: 'amd64',
  'x86-64': 'amd64',
  aarch64: 'arm64',
};

export const machineArchitecture = architectures[process.arch] ?? process.arch;

/** @param platform e.g. `linux/arm64/v8`, `amd64` or `linux` */
export function isMachinePlatform(platform: string): boolean {
  const [architecture = machineArchitecture] = platform
    .toLowerCase()
    .split('/')
    .filter((part, index) => index > 0 || part !== 'linux');
  return (architectures[architecture] ?? architecture) === machineArchitecture;
}

/**
 * Refuses a build that would use another network or other sources than the file says, or yield an image for another platform.
 * @throws OperatingError `COMPOSE_INVALID`
 */
export function checkBuild(project: Project, name: string): void {
  const { platform, build = {} } = project.services[name] ?? {};
  const refuse = (path: readonly string[], message: string): never => {
    throw invalidFileError(project.positionOf(['services', name, ...path]), message);
  };
  if (!['', 'default', 'none', 'host'].includes(build.network ?? ''))
    refuse(['build', 'network'], `not supported, and the build must not run outside the network ${build.network}`);
  if (!isZero(build.extra_hosts))
    refuse(['build', 'extra_hosts'], 'not supported, and the build would connect to other hosts under these names');
  if (!isZero(build.additional_contexts))
    refuse(['build', 'additional_contexts'], 'not supported, and the build would pull images of these names instead');
  if (build.isolation && build.isolation !== 'default')
    refuse(['build', 'isolation'], 'Linux has only the isolation "default"');
  const only = `this machine builds only for linux/${machineArchitecture}`;
  if (platform && !isMachinePlatform(platform)) refuse(['platform'], only);
  if (build.platforms?.length && !build.platforms.some(isMachinePlatform)) refuse(['build', 'platforms'], only);
}

/** Returns the keys of a build that are honored only in part, with what is missing. */
export function findBuildLimits(project: Project, name: string): readonly (readonly [key: string, text: string])[] {
  const { network, platforms = [] } = project.services[name]?.build ?? {};
  const limits = {
    network: network === 'host' && "the build reaches what this machine reaches, except this machine's localhost",
    platforms: !platforms.every(isMachinePlatform) && `the image is built only for linux/${machineArchitecture}`,
  };
  return Object.entries(limits).filter((limit): limit is [string, string] => limit[1] !== false);
}
