/** Help paragraphs that `raft restore` and `raft recover` share. */

/**
 * Returns what users must know about a cluster that is created from another cluster's log.
 *
 * @param kind - How the new cluster is created.
 * @param source - What the log is taken from, such as "the backup".
 */
export function successorNotes(kind: "restored" | "recovered", source: string): readonly string[] {
  return [
    `Everything that the original cluster did after the last entry in ${source} is lost. Work from that lost period can therefore be repeated: a retried request is appended again, a \`raft once\` job can run again, and a \`raft consume\` consumer resumes from the older offset in ${source}.`,
    `State machines return to their state at the end of ${source}. Running replicas stop, so their programs must connect again. If ${source} lacks a part of a state machine, the command names it first. That state machine accepts no replicas until you remove it with \`raft state-machine delete\`.`,
    `In the ${kind} cluster, the indexes of new entries jump to just above the next multiple of 1,000,000,000. For example, if ${source} ends at index 5,000, new entries get indexes above 1,000,000,000. The jump avoids reusing the indexes of lost entries.`,
    "If you restore or recover the same cluster twice, both resulting clusters can start numbering new entries from the same point. The same index then refers to a different entry in each.",
    `Programs may still hold locks that the original cluster granted and the ${kind} cluster does not know about. To let those locks expire, the ${kind} cluster does not grant locks immediately. For example, a request with --ttl 30s is granted no earlier than 30 s after you ran this command. The same delay applies to consumers.`,
    `Two programs could hold the same lock at once, one in the original cluster and one in the ${kind} cluster. This can happen if the original cluster is still running, or if the old holder used a longer --ttl than the new holder. In those cases, stop the old holder yourself first.`,
    `The fencing token of a lock is a log index, so the ${kind} cluster normally issues higher tokens than the original cluster did. If a token is lower, a resource that checks tokens rejects the new lock holder until you reset the highest token that the resource has stored.`,
    `The ${kind} cluster can issue lower fencing tokens than earlier ones in only two cases. The first is that the indexes of the original cluster passed a multiple of 1,000,000,000 after the end of ${source}. The second is that the original cluster was already restored or recovered once before.`,
    `The ${kind} cluster has a new cluster ID, so its backups need a new directory. It does not inherit the retention policy; set the policy again with \`raft retention\`.`,
  ];
}
