/** The program `flotilla kubelet`: the kubelet, with the node's health report and the migration of its layers. */
import { existsSync } from 'node:fs';
import { daemonMain } from '@flotilla/base/daemon';
import { type KubeletHost, createKubeletDaemon } from '@flotilla/kubelet/daemon';
import { startNodeReporter } from './node-reporter.ts';
import { migrateLayers } from '../migration/format-0-layers.ts';
import { stateDirectoryAt } from '../state/state-directory.ts';
import { projectsDirectory } from '../state/state-home.ts';

export const kubeletHost: KubeletHost = {
  // The user's local clusters stay hidden even in a volume such as `~:/home`. On a machine that `init` or `join` has set
  // up, a hostPath volume shows the same files as under containerd.
  listStatePaths: (state) => (existsSync(stateDirectoryAt(state).machine) ? [] : [state, projectsDirectory()]),
  startNodeReporter,
  createReplicasWrapper: migrateLayers,
};

export const daemon = createKubeletDaemon(kubeletHost);

export const main = daemonMain('kubelet', daemon);
