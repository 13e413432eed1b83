package main

import (
	"errors"
	"os"
	"path/filepath"
	"strconv"

	"go.uber.org/zap"
	"google.golang.org/protobuf/encoding/protowire"

	"go.etcd.io/etcd/server/v3/storage/datadir"
	"go.etcd.io/etcd/server/v3/storage/wal"
	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/raft/v3/raftpb"
)

// persistedRequests parses and compares the members' logs with etcd's own code. A path is a data directory of etcd, or
// a file of length-delimited InternalRaftRequest messages.
func persistedRequests(logger *zap.Logger, paths []string) ([]model.EtcdRequest, error) {
	scratch, err := os.MkdirTemp("", "robustness")
	if err != nil {
		return nil, err
	}
	defer os.RemoveAll(scratch)
	var dataDirs []string
	for i, path := range paths {
		info, err := os.Stat(path)
		if err != nil {
			return nil, err
		}
		if !info.IsDir() {
			dataDir := filepath.Join(scratch, strconv.Itoa(i))
			if err := writeWAL(logger, path, dataDir); err != nil {
				return nil, err
			}
			path = dataDir
		}
		dataDirs = append(dataDirs, path)
	}
	return report.PersistedRequests(logger, dataDirs)
}

func writeWAL(logger *zap.Logger, requests, dataDir string) error {
	rest, err := os.ReadFile(requests)
	if err != nil {
		return err
	}
	var entries []*raftpb.Entry
	for len(rest) > 0 {
		request, length := protowire.ConsumeBytes(rest)
		if length < 0 {
			return protowire.ParseError(length)
		}
		rest = rest[length:]
		entries = append(entries, &raftpb.Entry{Term: new(uint64(1)), Index: new(uint64(len(entries) + 1)), Data: request})
	}
	log, err := wal.Create(logger, datadir.ToWALDir(dataDir), nil)
	if err != nil {
		return err
	}
	state := &raftpb.HardState{Term: new(uint64(1)), Commit: new(uint64(len(entries)))}
	return errors.Join(log.Save(state, entries), log.Close())
}
