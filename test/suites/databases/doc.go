// Package databases runs fault tests with real databases: the stacks testdata/postgres, testdata/redis and examples/etcd on a lab of
// three managers. A client on each node writes to all three and records the acknowledged keys, while faults follow each other in an
// order that a seed determines.
//
// The faults come in rounds, with each kind once. The next fault begins as soon as PostgreSQL and etcd accept writes again, so it often hits a cluster that is
// still recovering. After each round the drills check that:
//
//   - All services run completely and all databases accept writes, without help.
//   - Each member of each database has every acknowledged key. For PostgreSQL and etcd, that is every write that succeeded. Redis replicates asynchronously, so
//     a key counts only if WAIT reports that both replicas have it. A failover may lose other keys on any platform.
//   - No two containers used a volume at the same time, and no task started on an empty volume after the first. The image's entrypoint, witness.sh,
//     records both without relying on meshd.
//
// TestPrimaryOfPostgres and TestPrimaryOfRedis run examples/postgres and examples/redis. On each node, a loop of psql or redis-cli writes
// to the name db. Drains, and most power cuts and partitions, last until the clients on both other nodes write again. Some hit a node that
// has both the primary and the leader. After each fault, all clients must write, and all members must have every acknowledged key.
// They also break the replication, and follow the example's README to restore data, to switch over and to replace a dead server.
// TestRecipesOfEtcd follows that of examples/etcd.
//
// TestTransfers moves, drains and restores the volume of a single PostgreSQL, and cuts the power of the source, the target or the leader in the middle. The
// database must keep every acknowledged key. After a restore, those that are newer than the backup must be in the copy that was set aside. At the end, all
// machines are replaced with new ones, and the database comes back from its backup.
//
// TestOperator runs MariaDB and SQLite on two workers, while an operator makes the mistakes in mistakes_test.go and disks_test.go in an order that a seed
// determines. After each step it checks that:
//
//   - Each database has every acknowledged row. Only if the step has destroyed its volume may the task wait instead. Then doctor reports it, and the commands
//     that the task names work.
//   - No two containers used a volume at the same time, and no task started on an empty volume unless the operator asked for that.
//   - The last good backup exists. At the end, it is restored.
//
// TestMachines runs PostgreSQL with one and with three managers, and makes the changes in machines_changes_test.go: clones, returns to
// snapshots, new addresses and the like. It then runs the commands that meshd advises, as they are printed. It checks that:
//
//   - The kernel never has processes of two servers, on whichever machines.
//   - Each machine is a ready node with its role and its present address, its client can write, and no problem is left.
//   - The database has every acknowledged key. Only a rollback of the machine with the data may lose some, and a problem must say so.
//
// TestTroubles knows no expected problems. Clients use every way into an application, while troubles_kinds_test.go breaks one thing. If
// they fail for a minute, a problem must name their service or what was broken. It must close afterwards, and routine work must open none.
//
// TestAbsence kills or stops meshd on any set of nodes, while clients use every way into an application and look up its names for each
// call. No call may fail.
//
// TestResults makes random deploys. The command, the history, the dashboard's data and the message must have the same result for each.
//
// $MESHD and $MESHCTL select other programs than those in bin.
//
// A power cut in a lab ends all processes of a node, but keeps the page cache. Only two tests find a missing sync, since their nodes are on
// loop devices that lose unsynced data. They cut the power of all nodes, and the cluster must recover without help:
//
//   - TestDefaults sets no option of meshd. It updates a web service under load, and cuts the power while clients write to PostgreSQL.
//     No request may fail, and no acknowledged key may be lost.
//   - TestBlackout cuts it right after joins, a leave, the first start of PostgreSQL and of a site with HTTPS, and a rotation of the CA.
//     The cluster must keep every acknowledged key, secret and certificate.
package databases
