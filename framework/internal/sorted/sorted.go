// Package sorted puts the B-trees of package btree behind interfaces.
//
// The compiler generates all methods of a generic type again in every package that can reach the type, even through unexported fields. A
// B-tree has more than 100 of them. Use these interfaces in any struct that another package can reach.
//
// A callback that is passed through an interface escapes to the heap, so measure before hiding a tree that every call iterates over.
package sorted

import (
	"cmp"

	"github.com/tidwall/btree"
)

// Map is a [btree.Map].
type Map[K cmp.Ordered, V any] interface {
	Get(K) (V, bool)
	Set(K, V) (V, bool)
	Delete(K) (V, bool)
	Len() int
	Keys() []K
	Values() []V
	Scan(func(K, V) bool)
	Ascend(K, func(K, V) bool)
	Descend(K, func(K, V) bool)
	Copy() Map[K, V]
}

// NewMap returns an empty Map.
func NewMap[K cmp.Ordered, V any]() Map[K, V] { return treeMap[K, V]{new(btree.Map[K, V])} }

type treeMap[K cmp.Ordered, V any] struct{ *btree.Map[K, V] }

func (m treeMap[K, V]) Copy() Map[K, V] { return treeMap[K, V]{m.Map.Copy()} }

// Tree is a [btree.BTreeG] without locks.
type Tree[T any] interface {
	Set(T) (T, bool)
	Load(T) (T, bool)
	Delete(T) (T, bool)
	GetAt(int) (T, bool)
	Min() (T, bool)
	Len() int
	Scan(func(T) bool)
	Ascend(T, func(T) bool)
	Copy() Tree[T]
}

// NewTree returns an empty Tree.
func NewTree[T any](less func(a, b T) bool) Tree[T] {
	return tree[T]{btree.NewBTreeGOptions(less, btree.Options{NoLocks: true})}
}

type tree[T any] struct{ *btree.BTreeG[T] }

func (t tree[T]) Copy() Tree[T] { return tree[T]{t.BTreeG.Copy()} }
