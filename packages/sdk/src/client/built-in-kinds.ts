/**
 * Exports the built-in kinds for use with the client. They are declared as `ResourceType`, which hides the rules that
 * only the API server uses.
 */
import * as api from '@flotilla/api';
import type {
  ClusterRole,
  ClusterRoleBinding,
  ConfigMap,
  CronJob,
  CustomResourceDefinition,
  DaemonSet,
  Deployment,
  EndpointSlice,
  Event,
  Ingress,
  Job,
  Lease,
  Namespace,
  NetworkPolicy,
  Node,
  PersistentVolume,
  PersistentVolumeClaim,
  Pod,
  PodDisruptionBudget,
  ReplicaSet,
  ResourceQuota,
  Role,
  RoleBinding,
  Secret,
  Service,
  ServiceAccount,
  StatefulSet,
  StorageClass,
  autoscalingV2,
} from '@flotilla/api/objects';
import type { ResourceType } from '@flotilla/api-client';

export const clusterRoleBindings: ResourceType<ClusterRoleBinding> = api.clusterRoleBindings;
export const clusterRoles: ResourceType<ClusterRole> = api.clusterRoles;
export const configMaps: ResourceType<ConfigMap> = api.configMaps;
export const cronJobs: ResourceType<CronJob> = api.cronJobs;
export const customResourceDefinitions: ResourceType<CustomResourceDefinition> = api.customResourceDefinitions;
export const daemonSets: ResourceType<DaemonSet> = api.daemonSets;
export const deployments: ResourceType<Deployment> = api.deployments;
export const endpointSlices: ResourceType<EndpointSlice> = api.endpointSlices;
export const events: ResourceType<Event> = api.events;
export const horizontalPodAutoscalers: ResourceType<autoscalingV2.HorizontalPodAutoscaler> =
  api.horizontalPodAutoscalers;
export const ingresses: ResourceType<Ingress> = api.ingresses;
export const jobs: ResourceType<Job> = api.jobs;
export const leases: ResourceType<Lease> = api.leases;
export const namespaces: ResourceType<Namespace> = api.namespaces;
export const networkPolicies: ResourceType<NetworkPolicy> = api.networkPolicies;
export const nodes: ResourceType<Node> = api.nodes;
export const persistentVolumeClaims: ResourceType<PersistentVolumeClaim> = api.persistentVolumeClaims;
export const persistentVolumes: ResourceType<PersistentVolume> = api.persistentVolumes;
export const podDisruptionBudgets: ResourceType<PodDisruptionBudget> = api.podDisruptionBudgets;
export const pods: ResourceType<Pod> = api.pods;
export const replicaSets: ResourceType<ReplicaSet> = api.replicaSets;
export const resourceQuotas: ResourceType<ResourceQuota> = api.resourceQuotas;
export const roleBindings: ResourceType<RoleBinding> = api.roleBindings;
export const roles: ResourceType<Role> = api.roles;
export const secrets: ResourceType<Secret> = api.secrets;
export const serviceAccounts: ResourceType<ServiceAccount> = api.serviceAccounts;
export const services: ResourceType<Service> = api.services;
export const statefulSets: ResourceType<StatefulSet> = api.statefulSets;
export const storageClasses: ResourceType<StorageClass> = api.storageClasses;
