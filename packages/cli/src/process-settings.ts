/** Sets a standard umask and raises the soft resource limits, for commands that create files for pods or run programs. */
import { clusterUmask, raiseSoftLimits } from '@flotilla/local-cluster';

export function usePodSettings(): void {
  process.umask(clusterUmask);
  raiseSoftLimits();
}
