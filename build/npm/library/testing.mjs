import "./index.cjs";

export let withTestCluster;
