/** The roles beyond those of Kubernetes: for the elections of `flotilla.v1`, cluster DNS, network policies and the dashboard's files. */
import { roleTable } from './role-table.ts';

export const ownRoles = roleTable(`
flotilla:kube-scheduler
  get,lease /flotilla/elections
  campaign /flotilla/elections/kube-scheduler
flotilla:kube-controller-manager
  get,lease /flotilla/elections
  campaign /flotilla/elections/kube-controller-manager
flotilla:kube-dns
  list,watch core namespaces,services
  list,watch discovery.k8s.io endpointslices
flotilla:kube-proxy
  list,watch core namespaces,pods
  list,watch networking.k8s.io networkpolicies
flotilla:dashboard
  get /dashboard/*
`);
