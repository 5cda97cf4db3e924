/**
 * Lists all subjects of the randomized history tests. A subject is a set of controllers and the invariant that they
 * must maintain.
 */
import { accessSubjects } from './access.ts';
import { attachmentSubjects } from './attachments.ts';
import { cloudSubjects } from './cloud.ts';
import { clusterSubjects } from './cluster.ts';
import { credentialSubjects } from './credentials.ts';
import { deviceSubjects } from './devices.ts';
import type { Subject } from './history.ts';
import { housekeepingSubjects } from './housekeeping.ts';
import { migrations } from './migrations.ts';
import { storageSubjects } from './storage.ts';
import { workloads } from './workloads.ts';

export const subjects: readonly Subject[] = [
  ...workloads,
  ...clusterSubjects,
  ...storageSubjects,
  ...attachmentSubjects,
  ...deviceSubjects,
  ...housekeepingSubjects,
  migrations,
  ...cloudSubjects,
  ...accessSubjects,
  ...credentialSubjects,
];
