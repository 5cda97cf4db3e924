/** `/version`: the Kubernetes version that this server reports to clients. */
import process from 'node:process';
import { gitVersion, kubernetesVersion } from '@flotilla/api';

export const versionInfo = {
  major: String(kubernetesVersion.major),
  minor: String(kubernetesVersion.minor),
  gitVersion,
  gitCommit: '',
  gitTreeState: 'clean',
  buildDate: '1970-01-01T00:00:00Z',
  goVersion: `node ${process.version}`,
  compiler: 'tsc',
  platform: `${process.platform}/${process.arch}`,
} as const;
