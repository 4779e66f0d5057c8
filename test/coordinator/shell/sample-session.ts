// The sample session that the project was specified with. Its output never changes.

export function sampleCommands(portOfA: number, portOfB: number): string[] {
  return [
    `addnode A ${portOfA}`,
    `addnode B ${portOfB}`,
    "setreplica 2",
    "put apple 123",
    "get apple",
    "show",
    "stats",
    "del apple",
    "get apple",
    "exit",
    "put never 1",
  ];
}

export function sampleOutput(portOfA: number, portOfB: number): string {
  return `Node added: A (127.0.0.1:${portOfA})
Rebalancing after adding node A...
Node added: B (127.0.0.1:${portOfB})
Rebalancing after adding node B...
[Coordinator] Replica set to 2
Replicas for key apple: A B
[A] PUT apple = 123 -> {"status":"ok"}
[B] PUT apple = 123 -> {"status":"ok"}
apple -> 123
Active Nodes:
  A (127.0.0.1:${portOfA}, keys=1)
  B (127.0.0.1:${portOfB}, keys=1)
[System Stats]
Nodes: 2
Total Keys: 2
Avg Keys per Node: 1
Distinct Keys: 1
Deleted: apple
Key not found: apple
`;
}
