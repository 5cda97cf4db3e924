#!/bin/sh
# The implementation of `make bench [NAME=…]`. NODE24 is the path of the Node that the comparisons use.
set -e

install() { node dist-tools/programs/build.js "$@"; }

run() {
  case $1 in
    cluster) ## the main suite, which measures whole clusters and their components
      install etcd add-ons
      node bench/dist/main.js ;;
    store) ## the store beside etcd
      install etcd
      node bench/dist/store/main.js --node "$NODE24" --node node ;;
    store-profile) ## the CPU time of the store's leader in each stage of a put
      node bench/dist/store/profile.js --node "$NODE24" ;;
    store-scaling) ## the store with more members, clients and keys, and with larger values
      node bench/dist/store/scaling.js --node "$NODE24" ;;
    store-stalls) ## how long large requests block the event loop of a member
      node bench/dist/store/long-turns.js --node "$NODE24" ;;
    kubernetes) ## a whole control plane beside Kubernetes (ROWS=rollout NODES=24)
      install kubernetes upstream etcd
      "$NODE24" bench/dist/kubernetes/main.js ;;
    api) ## the API server beside kube-apiserver
      install kubernetes upstream etcd client-go
      "$NODE24" bench/dist/api/main.js ;;
    api-stalls) ## how long the most expensive requests block the API server's event loop
      "$NODE24" bench/dist/api/longest-turn.js ;;
    shapes) ## generated requests that try to stop the store and the API server; needs root (SEED=1 COUNT=20 SIDES=flotilla)
      install kubernetes upstream etcd
      "$NODE24" bench/dist/shapes/main.js ;;
    scheduler) ## the workloads of Kubernetes' scheduler benchmark (ROWS=SchedulingBasic SCALE=0.1)
      install upstream
      "$NODE24" bench/dist/scheduler/main.js $ROWS ;;
    capacity) ## right-sizing and reclamation on Google's usage trace (TRACE=FILE)
      node bench/dist/capacity/main.js "$TRACE" ;;
    soak) ## two hours of load that reveal leaks; needs root (MINUTES=10)
      node dist-test/chaos/soak/main.js ;;
    charts) ## draw the saved results of store and kubernetes
      node bench/dist/store/draw.js
      node bench/dist/kubernetes/draw.js ;;
    list)
      sed -nE 's/^ +([a-z-]+)\) ## /\1\t/p' "$0" | expand -t 16
      echo 'Any other name selects one benchmark of the main suite:'
      node --input-type=module -e 'console.log(...Object.keys((await import("./bench/dist/catalog.js")).catalog))' ;;
    *)
      node bench/dist/main.js "$1" ;;
  esac
}

for name in ${*:-cluster store}; do run "$name"; done
