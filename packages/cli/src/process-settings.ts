/**
 * Sets a standard umask and raises the soft resource limits for commands that create files for pods or that run
 * programs, such as image builds.
 */
import { clusterUmask, raiseSoftLimits } from '@flotilla/local-cluster';
import type { Command } from 'commander';

/**
 * Matches the commands that get the cluster's umask and resource limits instead of the user's. The umask exposes
 * nothing, because these commands write into a cluster's state directory or the image store, which only the owner can
 * access.
 */
const forPods = /^(up|doctor|image|compose)\b/;
/** Matches the subcommands that keep the user's umask, because they write the user's own files. */
const forUser = /^(image save|compose (cp|config|convert))$/;

export function useClusterProcessSettings(program: Command): void {
  const pathOf = (command: Command): string[] => (command.parent ? [...pathOf(command.parent), command.name()] : []);
  program.hook('preAction', (_, command) => {
    const path = pathOf(command).join(' ');
    if (!forPods.test(path) || forUser.test(path)) return;
    process.umask(clusterUmask);
    raiseSoftLimits();
  });
}
