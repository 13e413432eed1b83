package main

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"go.uber.org/zap"

	"go.etcd.io/etcd/tests/v3/robustness/model"
	"go.etcd.io/etcd/tests/v3/robustness/report"
	"go.etcd.io/etcd/tests/v3/robustness/validate"
)

const linearizationTimeout = 5 * time.Minute

// history is what the clients saw and what the members persisted.
type history struct {
	config    validate.Config
	reports   []report.ClientReport
	persisted []model.EtcdRequest
}

func (h history) validate(logger *zap.Logger) validate.RobustnessResult {
	return validate.ValidateAndReturnVisualize(logger, h.config, h.reports, h.persisted, linearizationTimeout)
}

// requireSuccess is stricter than the result's own Error, for which a skipped check is a pass.
func requireSuccess(result validate.RobustnessResult) error {
	if err := result.Error(); err != nil {
		return err
	}
	for name, check := range map[string]validate.Result{
		"assumptions": result.Assumptions, "linearization": result.Linearization.Result,
		"watch": result.Watch, "serializable": result.Serializable,
	} {
		if check.Status != validate.Success {
			return fmt.Errorf("the %s check was skipped", name)
		}
	}
	return nil
}

// requireCorruptedCopiesFail verifies that the checkers detect anomalies in this history.
func (h history) requireCorruptedCopiesFail() error {
	quiet := zap.NewNop()
	if h.withStaleRead().validate(quiet).Linearization.Status != validate.Failure {
		return errors.New("control: a history with a stale read was not rejected")
	}
	if h.withLostEvent().validate(quiet).Watch.Status != validate.Failure {
		return errors.New("control: a history with a lost watch event was not rejected")
	}
	return nil
}

// withStaleRead makes an early linearizable read return the revision of the empty store.
func (h history) withStaleRead() history {
	h.reports = slices.Clone(h.reports)
	for i, client := range h.reports {
		for j, operation := range client.KeyValue {
			request, response := operation.Input.(model.EtcdRequest), operation.Output.(model.MaybeEtcdResponse)
			if request.Type == model.Range && request.Range.Revision == 0 && response.Error == "" && response.Revision > 20 {
				response.Revision = 1
				h.reports[i].KeyValue = slices.Clone(client.KeyValue)
				h.reports[i].KeyValue[j].Output = response
				return h
			}
		}
	}
	return h
}

// withLostEvent removes one response from a watch that received more events afterwards.
func (h history) withLostEvent() history {
	hasEvents := func(response model.WatchResponse) bool { return len(response.Events) > 0 }
	h.reports = slices.Clone(h.reports)
	for i, client := range h.reports {
		for j, watch := range client.Watch {
			first := slices.IndexFunc(watch.Responses, hasEvents)
			if watch.Request.Revision != 0 && first >= 0 && slices.ContainsFunc(watch.Responses[first+1:], hasEvents) {
				h.reports[i].Watch = slices.Clone(client.Watch)
				h.reports[i].Watch[j].Responses = slices.Delete(slices.Clone(watch.Responses), first, first+1)
				return h
			}
		}
	}
	return h
}
