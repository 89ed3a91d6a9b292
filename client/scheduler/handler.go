package scheduler

import (
	"context"

	v1 "mezzo/api/mesos/v1"
	wire "mezzo/api/mesos/v1/scheduler"
)

// Handler holds the callbacks that Run calls for the master's events. Events with a nil callback are
// ignored, except that offers are declined.
//
// If a callback fails, Run returns its error. But if the error wraps ErrDisconnected, for example
// because the callback made a call that reached no master, Run resubscribes instead.
type Handler struct {
	// Event receives every event, including HEARTBEAT and ERROR, before the callback for
	// its type does. Programs that forward events use it.
	Event func(context.Context, *wire.Event) error

	// Subscribing is called before each SUBSCRIBE, with the leader's address. Any error ends Run.
	Subscribing func(context.Context, string) error
	// Subscribed is called at the start of every subscription. Updates may have been
	// missed before, so a framework that keeps state calls Reconcile here.
	Subscribed func(context.Context, *wire.Event_Subscribed) error
	// Disconnected receives the reason why a subscription ended or failed.
	Disconnected func(context.Context, error) error

	// Offers receives offers. The framework must accept or decline each.
	Offers func(context.Context, []*v1.Offer) error
	// Rescind receives an offer that is no longer valid.
	Rescind func(context.Context, *v1.OfferID) error
	// InverseOffers receives requests to leave agents before a planned maintenance.
	InverseOffers func(context.Context, []*v1.InverseOffer) error
	// RescindInverseOffer receives an inverse offer that is no longer valid.
	RescindInverseOffer func(context.Context, *v1.OfferID) error
	// Gangs receives the reasons why requested gangs wait, whenever they change.
	Gangs func(context.Context, []*wire.Event_Gangs_Status) error
	// Update receives the state of a task. When it returns nil the update is
	// acknowledged, unless Config.ExplicitAcknowledge is set.
	Update func(context.Context, *v1.TaskStatus) error
	// OperationUpdate receives the state of an operation, acknowledged like Update.
	OperationUpdate func(context.Context, *v1.OperationStatus) error
	// Message receives data from an executor of the framework.
	Message func(context.Context, *wire.Event_Message) error
	// Failure is called when an agent or an executor is lost.
	Failure func(context.Context, *wire.Event_Failure) error
}

// dispatch calls the callback in h that handles ev's type.
func (c *Client) dispatch(ctx context.Context, h *Handler, ev *wire.Event) error {
	switch ev.GetType() {
	case wire.Event_SUBSCRIBED:
		return invoke(ctx, h.Subscribed, ev.GetSubscribed())
	case wire.Event_OFFERS:
		offers := ev.GetOffers().GetOffers()
		if h.Offers == nil {
			return c.Decline(ctx, nil, offers...)
		}
		return h.Offers(ctx, offers)
	case wire.Event_RESCIND:
		return invoke(ctx, h.Rescind, ev.GetRescind().GetOfferId())
	case wire.Event_INVERSE_OFFERS:
		return invoke(ctx, h.InverseOffers, ev.GetInverseOffers().GetInverseOffers())
	case wire.Event_RESCIND_INVERSE_OFFER:
		return invoke(ctx, h.RescindInverseOffer, ev.GetRescindInverseOffer().GetInverseOfferId())
	case wire.Event_GANGS:
		return invoke(ctx, h.Gangs, ev.GetGangs().GetStatuses())
	case wire.Event_UPDATE:
		return c.handleUpdate(ctx, h, ev.GetUpdate().GetStatus())
	case wire.Event_UPDATE_OPERATION_STATUS:
		return c.handleOperationUpdate(ctx, h, ev.GetUpdateOperationStatus().GetStatus())
	case wire.Event_MESSAGE:
		return invoke(ctx, h.Message, ev.GetMessage())
	case wire.Event_FAILURE:
		return invoke(ctx, h.Failure, ev.GetFailure())
	case wire.Event_ERROR:
		return &FrameworkError{Message: ev.GetError().GetMessage()}
	default:
		return nil // HEARTBEAT, and types that only a newer master knows
	}
}

func (c *Client) handleUpdate(ctx context.Context, h *Handler, s *v1.TaskStatus) error {
	if err := invoke(ctx, h.Update, s); err != nil {
		return err
	}
	if c.autoAcknowledges() {
		c.logAckError(c.Acknowledge(ctx, s))
	}
	return nil
}

func (c *Client) handleOperationUpdate(ctx context.Context, h *Handler, s *v1.OperationStatus) error {
	if err := invoke(ctx, h.OperationUpdate, s); err != nil {
		return err
	}
	if c.autoAcknowledges() {
		c.logAckError(c.AcknowledgeOperation(ctx, s))
	}
	return nil
}

// autoAcknowledges reports whether the client should acknowledge updates for the framework. The
// master expects no acknowledgements after a Teardown.
func (c *Client) autoAcknowledges() bool { return !c.cfg.ExplicitAcknowledge && !c.isTearingDown() }

// logAckError logs a failed acknowledgement. The failure is harmless, because the agent resends the
// update.
func (c *Client) logAckError(err error) {
	if err != nil {
		c.log.Warn("update not acknowledged", "err", err)
	}
}

// invoke calls f, unless it is nil.
func invoke[T any](ctx context.Context, f func(context.Context, T) error, arg T) error {
	if f == nil {
		return nil
	}
	return f(ctx, arg)
}
