/** Gives the usual umask and resource limits to the commands that create files for pods, or run programs as a build does. */
import { clusterUmask, raiseSoftLimits } from '@flotilla/local-cluster';
import type { Command } from 'commander';

/** These write into a cluster's state and into the image store, which only their owner can enter. */
const forPods = /^(up|doctor|image|compose)\b/;
/** These write the user's own files, and so honor the user's umask. */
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
