/** The public API of the proxy package, which load-balances Services and enforces NetworkPolicies on a node. */
export { chooseAddresses } from './further-addresses.ts';
export { readBoundPorts } from './machine-sockets.ts';
export { createPortClashes } from './port-clashes.ts';
export { type PolicyInput, compilePolicies } from './policy/compile-policies.ts';
export { createPolicyLoader } from './policy/policy-loader.ts';
export { policyRuleset } from './policy/policy-table.ts';
export { type Proxy, type ProxyOptions, startProxy } from './proxy.ts';
export { isPortRefused, chooseSubstitutePort } from './table/substitute-port.ts';
export type { Protocol, Route, RouteTable } from './table/route.ts';
export { serviceTable } from './table/service-table.ts';
export { holdPort } from './userspace/port-holder.ts';
export { healthChecks } from './health-checks.ts';
export { TableContent } from './nftables/ruleset.ts';
export { serviceRuleset } from './nftables/service-ruleset.ts';
export { trackVacatedAddresses } from './policy/vacated-addresses.ts';
